/** All uploads of this page: a few run at a time, the others wait. */
import { store } from '../base/store.js';
import { Problem, post } from '../calls/call.js';
import { below } from '../base/format.js';
import { begunWith } from './begun.js';
import { another } from './names.js';
import { SLICE, giveUp, sendSlices } from './slices.js';
import { sendWhole } from './whole.js';

/** Browsers open six connections to one node; the rest of the page needs some of them. */
const AT_ONCE = 3;
/** How often those are told who watch. */
const TOLD_MS = 150;
/** The rate is that of the last seconds. */
const WINDOW_MS = 6_000;

/**
 * `items` in the order in which they came, each `{id, file, path, owner, sent, state}` with `state` one of `waiting`,
 * `sending`, `done`, `exists` (the name is taken: somebody has to say what to do), `failed` with its `problem`, `cancelled`.
 */
export const uploads = store({ items: [], rate: 0 });
/** Counts up when files have come to a directory: `{path, owner, count}`. */
export const arrived = store({ count: 0 });

let items = [];
let next = 1;
let timer = null;
let samples = [];

const isOpen = (item) => item.state === 'waiting' || item.state === 'sending';

function tell() {
  timer ??= setTimeout(() => {
    timer = null;
    const [now, total] = [Date.now(), items.reduce((sum, item) => sum + item.sent, 0)];
    samples = [...samples.filter(([at]) => now - at < WINDOW_MS), [now, total]];
    const [first, before] = samples[0];
    const rate = now > first ? Math.max(0, ((total - before) * 1000) / (now - first)) : 0;
    uploads.set({ items: [...items], rate });
    if (items.some((item) => item.state === 'sending')) tell();
  }, TOLD_MS);
}

function change(item, values) {
  Object.assign(item, values);
  tell();
}

/** Puts files on the list: `found` as `pick.js` has them, `directory` and `owner` where they go to. */
export async function upload(found, directory, owner) {
  for (const { file, path } of found) {
    const target = below(directory, path);
    if (!file) {
      await post('/mkdir', { path: target, owner }).catch((error) => {
        if (error.code !== 'already_exists') throw error;
      });
      arrive(directory, owner);
      continue;
    }
    const item = { id: next, file, name: path, path: target, owner, directory, size: file.size, sent: 0, state: 'waiting' };
    next += 1;
    if (file.size > SLICE) item.upload = (await begunWith(file, target, owner))?.upload;
    items.push(item);
  }
  tell();
  proceed();
}

/** Goes on with what was begun before the page was loaded; false where it is another file. */
export async function goOn(row, file) {
  const begun = await begunWith(file, row.path, row.owner);
  if (begun?.upload !== row.upload) return false;
  const directory = row.path.slice(0, row.path.lastIndexOf('/')) || '/';
  const { path, owner, upload: id, replaces, offset } = begun;
  items.push({ id: next, file, name: file.name, path, owner, directory, size: file.size, sent: offset, state: 'waiting', upload: id, replaces });
  next += 1;
  proceed();
  return true;
}

function proceed() {
  let free = AT_ONCE - items.filter((item) => item.state === 'sending').length;
  for (const item of items) {
    if (free <= 0) break;
    if (item.state !== 'waiting') continue;
    free -= 1;
    run(item);
  }
  tell();
}

async function run(item) {
  const stop = new AbortController();
  change(item, { state: 'sending', stop, problem: null });
  const told = (sent) => {
    item.sent = Math.min(sent, item.size);
    tell();
  };
  try {
    await (item.size > SLICE ? sendSlices : sendWhole)(item, { told, signal: stop.signal });
    change(item, { state: 'done', sent: item.size });
    arrive(item.directory, item.owner);
  } catch (error) {
    if (item.state === 'cancelled') return;
    if (!(error instanceof Problem)) console.error(error);
    change(item, { state: error.code === 'already_exists' ? 'exists' : 'failed', problem: error });
  } finally {
    proceed();
  }
}

function arrive(path, owner) {
  arrived.set(({ count }) => ({ path, owner, count: count + 1 }));
}

export function cancel(item) {
  if (item.state === 'done') return;
  const { upload: id, stop } = item;
  change(item, { state: 'cancelled' });
  stop?.abort(new Error('cancelled'));
  // What nobody wants is not kept for a day.
  if (id) giveUp(id);
  proceed();
}

export function retry(item) {
  change(item, { state: 'waiting', problem: null });
  proceed();
}

/** What to do with a file whose name is taken: `replace`, `both` or `skip`. */
export function settle(item, answer) {
  if (answer === 'skip') return cancel(item);
  if (answer === 'replace') item.replaces = true;
  if (answer === 'both') item.path = another(item.path);
  return retry(item);
}

/** Takes what has ended off the list. */
export function clear() {
  items = items.filter(isOpen);
  samples = [];
  tell();
}

/** What a line about all of them says. */
export function summary({ items: all, rate }) {
  const counted = all.filter((item) => item.state !== 'cancelled');
  const open = counted.filter(isOpen);
  const sum = (list, pick) => list.reduce((total, item) => total + pick(item), 0);
  const left = sum(open, (item) => item.size - item.sent);
  return {
    files: counted.length,
    done: counted.filter((item) => item.state === 'done').length,
    open: open.length,
    exists: counted.filter((item) => item.state === 'exists').length,
    failed: counted.filter((item) => item.state === 'failed').length,
    share: sum(counted, (item) => item.sent + 1) / Math.max(1, sum(counted, (item) => item.size + 1)),
    seconds: rate > 0 ? left / rate : null,
    rate,
  };
}

// A page that is left while it sends says so.
addEventListener('beforeunload', (event) => {
  if (items.some(isOpen)) event.preventDefault();
});
