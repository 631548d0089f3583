/** Bytes out, with word of how far they are: what `fetch` does not tell. */
import { bearer } from '../calls/call.js';
import { answers } from '../calls/nodes.js';
import { watchOver } from '../calls/vigil.js';

/** Nothing goes out and nothing comes back for so long, from a node that lives: it is asked anew. */
const SILENCE_MS = 60_000;

/**
 * Answers `{status, text, header}`; status 0 says that there was no answer. `told` hears how many bytes of the body have
 * gone out. Aborting `signal` ends it, and it answers as if nobody were there.
 */
export function send(method, node, path, { headers = {}, body, told, signal }) {
  return new Promise((done) => {
    const request = new XMLHttpRequest();
    let timer;
    const stop = () => request.abort();
    const watch = watchOver(node, stop);
    const wait = () => {
      clearTimeout(timer);
      timer = setTimeout(stop, SILENCE_MS);
    };
    const end = () => {
      clearTimeout(timer);
      watch();
      signal?.removeEventListener('abort', stop);
      if (request.status) answers(node);
      done({ status: request.status, text: request.responseText, header: (name) => request.getResponseHeader(name) });
    };
    request.open(method, node + path);
    request.setRequestHeader('Authorization', `Bearer ${bearer.get()}`);
    for (const [name, value] of Object.entries(headers)) request.setRequestHeader(name, value);
    if (told) {
      request.upload.onprogress = (event) => {
        wait();
        told(event.loaded);
      };
    }
    request.onloadend = end;
    signal?.addEventListener('abort', stop);
    wait();
    if (signal?.aborted) end();
    else request.send(body);
  });
}
