/** Urls for what the browser fetches by itself: it sends no login token with downloads, images, sound and film. */
import { nameOf } from '../base/format.js';
import { say } from '../base/words.js';
import { post } from './call.js';
import { nodes } from './nodes.js';

const given = new Map();

/** Path and query that read one version of a file at any node. `download` is the name under which it is to be kept. */
export async function ticket(file, { version = file.version, download } = {}) {
  const key = `${file.file_id}-${version}-${download ?? ''}`;
  // They hold as long as the session; one that is over takes the page's memory of them along.
  if (!given.has(key)) given.set(key, post('/ticket', { file_id: file.file_id, version, download }));
  try {
    return (await given.get(key)).url;
  } catch (error) {
    given.delete(key);
    throw error;
  }
}

/** Has the browser store a file where it puts its downloads; a folder, or some `names` in it, as an archive. */
export async function download(entry, { version, names } = {}) {
  const name = nameOf(entry.path) || say('files');
  const url =
    entry.kind === 'file'
      ? await ticket(entry, { version, download: name })
      : (await post('/ticket', { file_id: entry.file_id, names: names?.join('/'), download: `${name}.zip` })).url;
  const link = document.createElement('a');
  link.href = nodes.get().at + url;
  link.download = '';
  link.click();
}
