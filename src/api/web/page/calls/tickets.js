/** Urls for what the browser fetches by itself: it sends no login token with downloads, images, sound and film. */
import { nameOf } from '../base/format.js';
import { say } from '../base/words.js';
import { post, problemOf, unreachable } from './call.js';
import { nodes } from './nodes.js';

const given = new Map();

/** Path and query that read one version of a file at any node. */
export async function ticket(file, { version = file.version } = {}) {
  const key = `${file.file_id}-${version}`;
  // They hold as long as the session; one that is over takes the page's memory of them along.
  if (!given.has(key)) given.set(key, post('/ticket', { file_id: file.file_id, version }));
  try {
    return (await given.get(key)).url;
  } catch (error) {
    given.delete(key);
    throw error;
  }
}

/** How long a node may take to start a download. It first lists everything that goes into an archive. */
const START_MS = 120_000;

/** Starts the download and cancels it. A browser does not tell the page when a download fails, so this throws instead. */
async function probe(url) {
  const stop = new AbortController();
  const timer = setTimeout(() => stop.abort(), START_MS);
  try {
    const response = await fetch(url, { signal: stop.signal, credentials: 'omit', cache: 'no-store' }).catch(() => null);
    if (!response) throw unreachable();
    if (!response.ok) throw problemOf(response.status, await response.text());
  } finally {
    clearTimeout(timer);
    stop.abort();
  }
}

/** Saves a file to the browser's downloads. A folder, or some `names` in it, is saved as a zip archive. */
export async function download(entry, { version = entry.version, names } = {}) {
  const name = nameOf(entry.path) || say('files');
  const wanted = entry.kind === 'file' ? { version, download: name } : { names: names?.join('/'), download: `${name}.zip` };
  const link = document.createElement('a');
  try {
    const { url } = await post('/ticket', { file_id: entry.file_id, ...wanted });
    link.href = nodes.get().at + url;
    await probe(link.href);
  } catch (error) {
    // The list of names is too long for a request body, a URL or a request head.
    throw names && [413, 414, 431].includes(error.status) ? new Error(say('download.tooMany')) : error;
  }
  link.download = '';
  link.click();
}
