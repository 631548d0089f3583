/** Follows the change feed of a directory, and has it listed again when one of its entries changes. */
import { get } from '../calls/call.js';

/** Short enough for the idle timeouts of proxies. The limit adds the time that any call may take. */
const WAIT = '20s';
const LIMIT_MS = 32_000;
/** The first listing waits this long for its cursor. A later cursor costs a second listing. */
const CURSOR_MS = 300;
/** Changes within this pause share one listing. */
const PAUSE_MS = 250;
/** A browser has six HTTP/1.1 connections per node for all windows, so those without the focus poll without holding one. */
const UNFOCUSED_PAUSE_MS = 700;
/** The pause also lasts this many times as long as the listing took, which limits the load of a large, busy directory. */
const REST_FACTOR = 2;
const LONGEST_PAUSE_MS = 60_000;

/** @typedef {{ path: string, owner: string | null }} Place */
/** @typedef {{ changes: { path: string, from: string | null }[], cursor: string, more: boolean }} Page */

/** @param {string} path */
const depthOf = (path) => path.split('/').filter(Boolean).length;

/**
 * Makes one attempt: the feed is optional, so its failures alone must not move the page to another node.
 * @param {Place & { cursor: string | null, wait: string | null }} query
 * @param {AbortSignal} signal
 * @returns {Promise<{ page?: Page, status?: number }>}
 */
const read = (query, signal) =>
  get('/changes', query, { signal, patience: -1, limit: LIMIT_MS }).then((page) => ({ page }), ({ status }) => ({ status }));

/**
 * The feed also reports changes in subfolders, which the listing does not show.
 * @param {Page} page
 * @param {string} directory
 */
const affects = ({ changes }, directory) =>
  changes.flatMap(({ path, from }) => [path, from ?? path]).some((path) => depthOf(path) <= depthOf(directory) + 1);

/**
 * The next cursor, and whether the directory must be listed. A backlog is skipped, because a listing replaces it.
 * @param {Place} place
 * @param {string | null} cursor
 * @param {AbortSignal} signal
 * @returns {Promise<{ cursor: string | null, isStale: boolean }>} The cursor is null after a failure.
 */
async function advance(place, cursor, signal) {
  const { page, status } = await read({ ...place, cursor, wait: cursor && document.hasFocus() ? WAIT : null }, signal);
  const isStale = !cursor || !page || affects(page, place.path);
  if (cursor && (status === 410 || (page?.more && isStale))) return advance(place, null, signal);
  return { cursor: page?.cursor ?? null, isStale };
}

/**
 * @param {Place} place
 * @param {() => Promise<void>} list
 * @param {AbortSignal} signal
 */
async function follow(place, list, signal) {
  const early = setTimeout(() => signal.aborted || list(), CURSOR_MS);
  /** @type {string | null} */
  let cursor = null;
  let failures = 0;
  while (!signal.aborted) {
    const next = await advance(place, cursor, signal);
    clearTimeout(early);
    if (signal.aborted) return;
    // Only a successful poll ends the backoff: an overloaded node may still issue cursors.
    if (!next.cursor) failures += 1;
    else if (cursor) failures = 0;
    cursor = next.cursor;
    const begun = performance.now();
    // After a first failure, the listing finds a live node or reports the error.
    if (cursor ? next.isStale : failures === 1) await list();
    const rest = Math.max(document.hasFocus() ? PAUSE_MS : UNFOCUSED_PAUSE_MS, REST_FACTOR * (performance.now() - begun));
    const backoff = PAUSE_MS * 2 ** failures * (1 + Math.random());
    await new Promise((done) => setTimeout(done, Math.min(cursor ? rest : backoff, LONGEST_PAUSE_MS)));
  }
}

/**
 * Calls `list` at the start, after changes, and when the tab becomes visible. A hidden tab does not poll.
 * @param {Place} place
 * @param {() => Promise<void>} list It must not fail.
 * @returns {() => void} Stops following.
 */
export function followChanges(place, list) {
  let stop = new AbortController();
  const restart = () => {
    stop.abort();
    stop = new AbortController();
    if (!document.hidden) follow(place, list, stop.signal);
  };
  document.addEventListener('visibilitychange', restart);
  if (document.hidden) list();
  else restart();
  return () => {
    stop.abort();
    document.removeEventListener('visibilitychange', restart);
  };
}
