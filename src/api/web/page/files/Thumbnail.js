/** The picture of a tile. It is requested only while the tile is in view; without one, the tile shows an icon. */
import { html, useEffect, useRef, useState } from '../base/preact.js';
import { Problem, call, isPassing, pause } from '../calls/call.js';
import { Icon, drawingOf } from '../parts/Icon.js';

/** @typedef {{file_id: number, version: number | null, content_type: string | null}} Entry */

const TYPES = /^image\/(jpeg|png|gif|webp)\b/i;
/** A browser opens six connections to a node, and the rest of the page needs some. */
const AT_ONCE = 4;
/** A tile that passes through the viewport faster than this requests nothing. */
const SETTLE_MS = 100;
const ATTEMPTS = 5;
const RETRY_MS = 1500;
/** About 10 MB. */
const MAX_CACHED = 500;

/**
 * Recent results by file and version, oldest first. Null means that the server cannot make a thumbnail of the file.
 * @type {Map<string, Blob | null>}
 */
const cache = new Map();
/** @type {((value?: unknown) => void)[]} */
const waiting = [];
let running = 0;

/**
 * One request, after waiting for a free connection. Once sent, it is completed even if its tile leaves the view.
 * @param {Entry} entry
 * @param {AbortSignal} signal
 */
async function request({ file_id, version }, signal) {
  if (running < AT_ONCE) running += 1;
  else await new Promise((start) => waiting.push(start));
  try {
    signal.throwIfAborted();
    const { answer, content } = await call('GET', '/thumbnail', { query: { file_id, version }, whole: true, patience: 0 });
    return new Blob([content], { type: answer.headers.get('Content-Type') });
  } catch (error) {
    if (error instanceof Problem && [400, 413].includes(statusOf(error))) return null;
    throw error;
  } finally {
    const next = waiting.shift();
    if (next) next();
    else running -= 1;
  }
}

/** @param {unknown} error */
const statusOf = (error) => /** @type {{status: number}} */ (error).status;

/**
 * @param {Entry} entry
 * @param {AbortSignal} signal
 */
async function load(entry, signal) {
  const key = `${entry.file_id}-${entry.version}`;
  for (let attempt = 1; !cache.has(key); attempt += 1) {
    await pause(attempt === 1 ? SETTLE_MS : RETRY_MS, signal);
    try {
      cache.set(key, await request(entry, signal));
    } catch (error) {
      const isTemporary = statusOf(error) === 429 || isPassing(statusOf(error));
      if (signal.aborted || !isTemporary || attempt === ATTEMPTS) throw error;
    }
  }
  const blob = cache.get(key);
  const [oldest] = cache.keys();
  if (cache.size > MAX_CACHED) cache.delete(oldest);
  return blob;
}

/** @param {{entry: Entry}} props */
export function Thumbnail({ entry }) {
  const frame = useRef(null);
  const [url, setUrl] = useState('');
  const isImage = TYPES.test(entry.content_type ?? '');
  useEffect(() => {
    if (!isImage) return undefined;
    let stop = new AbortController();
    let created = '';
    const observer = new IntersectionObserver(async (changes) => {
      stop.abort();
      if (!changes.at(-1)?.isIntersecting) return;
      stop = new AbortController();
      const { signal } = stop;
      // After a failure the icon stays, and the tile tries again when it next comes into view.
      const blob = await load(entry, signal).catch(() => null);
      if (!blob || signal.aborted) return;
      observer.disconnect();
      created = URL.createObjectURL(blob);
      setUrl(created);
    }, { rootMargin: '200px' });
    observer.observe(frame.current);
    return () => {
      observer.disconnect();
      stop.abort();
      setUrl('');
      if (created) URL.revokeObjectURL(created);
    };
  }, [entry.file_id, entry.version, isImage]);
  return html`
    <span ref=${frame} class="thumbnail">
      ${url ? html`<img src=${url} alt="" draggable=${false} />` : html`<${Icon} name=${drawingOf(entry)} size="48" />`}
    </span>
  `;
}
