/** Searches a folder and its subfolders by name, with a limit on the hits and on the requests. */
import { html, useEffect, useState } from '../base/preact.js';
import { say } from '../base/words.js';
import { get } from '../calls/call.js';
import { changes } from './listing.js';

const MAX_HITS = 1000;
/** Requests after which the search pauses until the user continues it. Each examines about 5,000 names. */
const REQUESTS = 40;
/** The search starts when the user has stopped typing for this long. */
const DELAY_MS = 250;

/**
 * @typedef {{file_id: number}} Hit
 * @typedef {{hits: Hit[], cursor: string | null, requests: number}} Progress
 * @typedef {object} Result
 * @property {Hit[]} hits
 * @property {'running' | 'done' | 'full' | 'paused' | 'failed'} status
 * @property {() => void} [resume] Continues a search that has paused or failed.
 * @property {string} [error]
 */

/** @type {Progress} */
const START = { hits: [], cursor: null, requests: 0 };
/** @type {Result} */
const STARTING = { hits: START.hits, status: 'running' };

/**
 * The result so far, or null if `text` is empty. The search is repeated when this page changes a file.
 * @param {string} path
 * @param {string | null} owner
 * @param {string} text
 * @returns {Result | null}
 */
export function useSearch(path, owner, text) {
  const about = JSON.stringify([path, owner, text]);
  const [state, setState] = useState(null);
  useEffect(() => {
    if (!text) return undefined;
    let [stop, timer, allowed] = [new AbortController(), 0, REQUESTS];
    /** @param {Result} result */
    const show = (result) => setState({ about, result });
    /**
     * @param {Progress} progress
     * @param {boolean} isRefresh Keeps the previous hits on screen until the new ones are complete.
     */
    const run = async ({ hits, cursor, requests }, isRefresh) => {
      stop.abort();
      stop = new AbortController();
      const { signal } = stop;
      const resume = () => {
        allowed = requests + REQUESTS;
        run({ hits, cursor, requests }, false);
      };
      try {
        do {
          if (!isRefresh) show({ hits, status: 'running' });
          const page = await get('/search', { path, owner, q: text, cursor, limit: MAX_HITS - hits.length }, { signal });
          signal.throwIfAborted();
          // An entry that is moved during the search can be found twice.
          hits = [...new Map([...hits, ...page.files].map((hit) => [hit.file_id, hit])).values()];
          cursor = page.next_cursor;
          requests += 1;
        } while (cursor && hits.length < MAX_HITS && requests < allowed);
        if (!cursor) show({ hits, status: 'done' });
        else show(hits.length < MAX_HITS ? { hits, status: 'paused', resume } : { hits, status: 'full' });
      } catch (error) {
        if (!signal.aborted) show({ hits, status: 'failed', resume, error: /** @type {Error} */ (error).message });
      }
    };
    /** @param {boolean} isRefresh */
    const schedule = (isRefresh) => {
      clearTimeout(timer);
      timer = setTimeout(() => run(START, isRefresh), DELAY_MS);
    };
    const unwatch = changes.watch(() => schedule(true));
    schedule(false);
    return () => {
      unwatch();
      clearTimeout(timer);
      stop.abort();
      setState(null);
    };
  }, [about]);
  if (!text) return null;
  return state?.about === about ? state.result : STARTING;
}

/**
 * The switch between filtering the folder and searching below it, and the state of the search.
 * @param {{result: Result | null, setDeep: (deep: boolean) => void}} props
 */
export function SearchBar({ result, setDeep }) {
  return html`
    <div class="search-bar">
      <label><input type="checkbox" checked=${result !== null} onChange=${() => setDeep(result === null)} />${say('search.subfolders')}</label>
      <span aria-live="polite">${result && say(`search.${result.status}`, { count: result.hits.length, error: result.error })}</span>
      ${result?.resume && html`<button type="button" class="tool" onClick=${result.resume}>${say('search.continue')}</button>`}
    </div>
  `;
}
