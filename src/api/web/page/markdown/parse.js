/** Parses Markdown in a worker, which can be stopped: some texts take the parser minutes. */
import { say } from '../base/words.js';

/** Ordinary text of the largest previewed size takes well under a second. */
const PARSE_MS = 5_000;
const LOAD_MS = 20_000;

/** @returns {Promise<Worker | null>} Null if its scripts did not load. */
function start() {
  return new Promise((resolve) => {
    const worker = new Worker(new URL('./worker.js', import.meta.url), { type: 'module' });
    const fail = () => {
      worker.terminate();
      resolve(null);
    };
    const timer = setTimeout(fail, LOAD_MS);
    worker.onerror = fail;
    worker.onmessage = () => {
      clearTimeout(timer);
      resolve(worker);
    };
  });
}

/** The worker, once it has finished its earlier jobs. It starts with the page, which must outlive the node that served it. */
let idle = start();

/**
 * @param {string} text
 * @param {AbortSignal} signal Skips the job if it has not started yet.
 * @returns {Promise<import('./tree.js').Node[]>}
 */
export function parse(text, signal) {
  return new Promise((resolve, reject) => {
    idle = idle.then(async (known) => {
      if (signal.aborted) {
        reject(signal.reason);
        return known;
      }
      const worker = known ?? (await start());
      if (!worker) {
        reject(new Error(say('markdown.unavailable')));
        return null;
      }
      const tree = await run(worker, text);
      if (tree) resolve(tree);
      else reject(new Error(say('markdown.tooComplex')));
      if (tree !== undefined) return worker;
      worker.terminate();
      return start();
    });
  });
}

/**
 * @param {Worker} worker
 * @param {string} text
 * @returns {Promise<import('./tree.js').Node[] | null | undefined>} The worker's response, or undefined after the timeout.
 */
function run(worker, text) {
  return new Promise((resolve) => {
    const timer = setTimeout(() => resolve(undefined), PARSE_MS);
    worker.onmessage = ({ data }) => {
      clearTimeout(timer);
      resolve(data);
    };
    worker.postMessage(text);
  });
}
