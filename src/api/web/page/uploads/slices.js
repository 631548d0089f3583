/**
 * A large file, slice by slice (tus 1.0, `docs/use/http-api.md`): what has come is kept, and any node goes on with it. So a node that
 * dies costs one slice, and a page that is loaded again costs none.
 */
import { freshKey, isPassing, pause, problemOf, query, unreachable } from '../calls/call.js';
import { leave, nodes } from '../calls/nodes.js';
import { claim, forget, remember } from './begun.js';
import { mtimeOf } from './pick.js';
import { send } from './send.js';

export const SLICE = 16 * 1024 * 1024;

/** After so long without a byte more it is given up, until somebody tries again. */
const PATIENCE_MS = 120_000;
const PAUSE_MS = 400;
const TUS = { 'Tus-Resumable': '1.0.0' };

/** Sends until a node has an answer to it. */
async function insist(method, path, options) {
  const begun = Date.now();
  for (;;) {
    const node = nodes.get().at;
    const answer = await send(method, node, path, options);
    if (options.signal.aborted) throw options.signal.reason;
    if (!isPassing(answer.status) && answer.status !== 429) return answer;
    if (Date.now() - begun > PATIENCE_MS) throw answer.status ? problemOf(answer.status, answer.text) : unreachable();
    if (answer.status !== 429) leave(node);
    await pause(PAUSE_MS, options.signal);
  }
}

const failed = ({ status, text }) => problemOf(status, text);

async function begin(item, signal) {
  const type = btoa(item.file.type || 'application/octet-stream');
  const mtime = mtimeOf(item.file);
  const metadata = `filetype ${type}${mtime ? `,mtime ${btoa(mtime)}` : ''}`;
  const headers = { ...TUS, 'Upload-Length': item.file.size, 'Upload-Metadata': metadata, 'Idempotency-Key': freshKey() };
  const target = { path: item.path, owner: item.owner, update: item.replaces || null };
  const answer = await insist('POST', `/uploads${query(target)}`, { headers, signal });
  if (answer.status !== 201) throw failed(answer);
  return answer.header('Location').split('/').pop();
}

/** How far it has come; nothing where the upload is gone. */
async function reached(id, signal) {
  const answer = await insist('HEAD', `/uploads/${id}`, { headers: TUS, signal });
  if (answer.status === 404) return null;
  if (answer.status !== 200) throw failed(answer);
  // An upload that lacks only its commit reports one byte less than it has.
  const offset = answer.header('Ringmaster-Uncommitted') ? 'Upload-Length' : 'Upload-Offset';
  return { offset: Number(answer.header(offset)), isFile: answer.header('Ringmaster-File-Id') != null };
}

export async function sendSlices(item, { told, signal }) {
  const size = item.file.size;
  let at = item.upload && (await reached(item.upload, signal));
  if (!at) {
    item.upload = await begin(item, signal);
    await remember(item);
    at = { offset: 0, isFile: false };
  }
  claim(item.upload);
  let moved = Date.now();
  while (!at.isFile) {
    told(at.offset);
    if (at.offset >= size) {
      await finish(item, signal);
      break;
    }
    const node = nodes.get().at;
    const body = item.file.slice(at.offset, at.offset + SLICE);
    const headers = { ...TUS, 'Content-Type': 'application/offset+octet-stream', 'Upload-Offset': at.offset };
    const from = at.offset;
    const answer = await send('PATCH', node, `/uploads/${item.upload}`, {
      headers, body, signal, told: (sent) => told(from + sent),
    });
    if (signal.aborted) throw signal.reason;
    if (answer.status === 204) {
      at = { offset: Number(answer.header('Upload-Offset')), isFile: answer.header('Ringmaster-File-Id') != null };
      moved = Date.now();
      continue;
    }
    // A name that is taken, a quota that is used up: what came is kept, and can be finished otherwise.
    if (answer.status >= 400 && !isPassing(answer.status) && answer.status !== 429 && answer.status !== 404) {
      const problem = failed(answer);
      if (problem.code !== 'offset_conflict') throw problem;
    }
    if (Date.now() - moved > PATIENCE_MS) throw answer.status ? failed(answer) : unreachable();
    if (isPassing(answer.status)) leave(node);
    await pause(PAUSE_MS, signal);
    at = await reached(item.upload, signal);
    if (!at) {
      item.upload = null;
      return sendSlices(item, { told, signal });
    }
    if (at.offset > from) moved = Date.now();
  }
  told(size);
  forget(item.upload);
}

/** Makes a file of what is whole: one that was refused, perhaps under another name or as another's next version. */
async function finish(item, signal) {
  const json = { upload_id: item.upload, path: item.path, owner: item.owner ?? undefined, update: item.replaces ?? false };
  const headers = { 'Content-Type': 'application/json', 'Idempotency-Key': freshKey() };
  const answer = await insist('POST', '/uploads/finish', { headers, body: JSON.stringify(json), signal });
  if (answer.status !== 200) throw failed(answer);
}

/** Gives up what was begun. */
export async function giveUp(id) {
  forget(id);
  await send('DELETE', nodes.get().at, `/uploads/${id}`, { headers: TUS });
}
