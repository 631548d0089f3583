/**
 * One call of the interface, whatever becomes of the node that is asked. Each attempt at one change goes under the same
 * `Idempotency-Key`, so it takes effect once, and a repeat is safe where nobody can tell whether the first one did.
 */
import { store } from '../base/store.js';
import { say } from '../base/words.js';
import { answers, leave, nodes } from './nodes.js';
import { messageOf } from './problems.js';
import { watchOver } from './vigil.js';

/** Longer than a node takes for any answer without a file's bytes. */
const ANSWER_MS = 12_000;
/** For how long a call is tried again: an election takes a second, a node that starts again some more. */
const PATIENCE_MS = 45_000;
const PAUSE_MS = 300;

/** The login token, which `session.js` keeps. */
export const bearer = store(null);
/** `{token}` of the last call that was answered with 401. */
export const refused = store(null);

/** An API error. `message` is for the user, and `detail` is the server's own text. */
export class Problem extends Error {
  constructor({ status = 0, code = 'unreachable', detail, request_id: request }, message = detail) {
    super(message);
    Object.assign(this, { status, code, detail, request });
  }
}

export const unreachable = () => new Problem({ detail: say('problem.unreachable') });

export const freshKey = () => Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, '0')).join('');

export const pause = (ms, signal) =>
  new Promise((done, failed) => {
    const timer = setTimeout(done, ms);
    signal?.addEventListener('abort', () => {
      clearTimeout(timer);
      failed(signal.reason);
    });
  });

export function query(values) {
  const given = Object.entries(values).filter(([, value]) => value != null && value !== false);
  return given.length ? `?${new URLSearchParams(given)}` : '';
}

/** The error in a response's text. `request` is `{path, json}`, and selects a more specific message. */
export function problemOf(status, text, request = {}) {
  try {
    const problem = JSON.parse(text);
    if (typeof problem.code === 'string') return new Problem(problem, messageOf(problem, request));
  } catch {
    // Not JSON, so it comes from a proxy between the page and the node.
  }
  return new Problem({ status, code: 'proxy', detail: say('problem.proxy', { status }) });
}

/** Whether another attempt, at another node, may come to more. */
export const isPassing = (status) => status === 0 || status === 502 || status === 503 || status === 504;

async function attempt(url, path, { method, headers, body, signal, limit, credentials = 'omit' }) {
  const stop = new AbortController();
  const end = () => stop.abort(signal?.reason);
  signal?.addEventListener('abort', end);
  const timer = setTimeout(() => stop.abort(), limit);
  const watch = watchOver(url, () => stop.abort());
  try {
    const answer = await fetch(url + path, { method, headers, body, signal: stop.signal, credentials, cache: 'no-store' });
    // The text as well: a node may die in the middle of it.
    return { answer, content: await answer.arrayBuffer() };
  } finally {
    clearTimeout(timer);
    watch();
    signal?.removeEventListener('abort', end);
  }
}

const read = (content) => new TextDecoder().decode(content);

/**
 * Calls until there is an outcome. `json` is a body, `query` what goes into the url. Answers what came as JSON; with `whole`
 * the answer itself and its bytes.
 */
export async function call(method, path, options = {}) {
  const { json, signal, whole, credentials, patience = PATIENCE_MS, limit = ANSWER_MS } = options;
  const headers = { ...options.headers };
  const token = options.stranger ? null : bearer.get();
  if (token) headers.Authorization = `Bearer ${token}`;
  if (method === 'POST') headers['Idempotency-Key'] = options.key ?? freshKey();
  if (json !== undefined) headers['Content-Type'] = 'application/json';
  const body = json === undefined ? options.body : JSON.stringify(json);
  const begun = Date.now();
  for (;;) {
    const url = nodes.get().at;
    let failed;
    try {
      const { answer, content } = await attempt(url, path + query(options.query ?? {}), { method, headers, body, signal, limit, credentials });
      if (answer.ok || answer.status === 304) {
        answers(url);
        if (whole) return { answer, content };
        return content.byteLength ? JSON.parse(read(content)) : null;
      }
      failed = problemOf(answer.status, read(content), { path, json });
      if (answer.status === 401 && token) refused.set({ token });
      if (!isPassing(answer.status) && answer.status !== 429) throw failed;
    } catch (error) {
      if (signal?.aborted || error instanceof Problem) throw error;
      failed = unreachable();
    }
    if (Date.now() - begun > patience || failed.status === 429) throw failed;
    if (isPassing(failed.status)) leave(url);
    await pause(PAUSE_MS, signal);
  }
}

export const get = (path, values, options) => call('GET', path, { query: values, ...options });
export const post = (path, json, options) => call('POST', path, { json, ...options });
