/** A file of one slice or less: one request, sent again as a whole where it breaks off. */
import { freshKey, isPassing, pause, problemOf, query, unreachable } from '../calls/call.js';
import { leave, nodes } from '../calls/nodes.js';
import { mtimeOf } from './pick.js';
import { send } from './send.js';

const PATIENCE_MS = 90_000;
const PAUSE_MS = 400;

export async function sendWhole(item, { told, signal }) {
  const path = (item.replaces ? '/update' : '/write') + query({ path: item.path, owner: item.owner });
  const mtime = mtimeOf(item.file);
  const headers = {
    ...(mtime && { 'X-OC-Mtime': mtime }),
    'Content-Type': item.file.type || 'application/octet-stream',
    // The same for all attempts: it is one change.
    'Idempotency-Key': freshKey(),
  };
  const begun = Date.now();
  for (;;) {
    const node = nodes.get().at;
    const { status, text } = await send('PUT', node, path, { headers, body: item.file, told, signal });
    if (signal.aborted) throw signal.reason;
    if (status >= 200 && status < 300) return;
    const passing = isPassing(status) || status === 429;
    if (!passing || Date.now() - begun > PATIENCE_MS) throw status ? problemOf(status, text) : unreachable();
    told(0);
    if (status !== 429) leave(node);
    await pause(PAUSE_MS, signal);
  }
}
