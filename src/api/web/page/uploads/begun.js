/**
 * Large uploads that this browser has begun, for after a reload. A page may not open a file again by itself, so its user
 * picks it once more, and it is known by name, size, time and first slice.
 */
import { kept, store } from '../base/store.js';
import { get } from '../calls/call.js';
import { session } from '../calls/session.js';

const FIRST = 16 * 1024 * 1024;

/** Read from storage at each use, because other tabs write it too. */
const known = () => kept(localStorage, 'ringmaster.uploads', {});

const lockName = (upload) => `ringmaster.upload.${upload}`;
/** For each upload that this tab has claimed, the function that releases its lock. */
const claims = new Map();

/** Marks an upload as this tab's until it ends or the tab closes. Browsers offer locks only over HTTPS and on localhost. */
export function claim(upload) {
  if (claims.has(upload)) return;
  const ended = new Promise((release) => claims.set(upload, release));
  navigator.locks?.request(lockName(upload), { mode: 'shared' }, () => ended);
}

/** Those that wait for their files: `{upload, path, owner, name, size, offset}`. */
export const waiting = store([]);

/** A digest that tells files apart, and no more: where the page came by plain http, the browser has no better one to give. */
async function markOf(file) {
  const bytes = new Uint8Array(await file.slice(0, FIRST).arrayBuffer());
  const words = new Uint32Array(bytes.buffer, 0, bytes.length >> 2);
  let [a, b] = [0x9e3779b9, 0x85ebca6b];
  for (const word of words) {
    a = Math.imul(a ^ word, 0x01000193);
    b = Math.imul((b + word) ^ (b >>> 15), 0x2c1b3c6d);
  }
  for (const byte of bytes.subarray(words.length * 4)) a = Math.imul(a ^ byte, 0x01000193);
  return `${(a >>> 0).toString(16)}${(b >>> 0).toString(16)}`;
}

export async function remember({ upload, file, path, owner, replaces }) {
  const mark = await markOf(file);
  const row = { user: session.get()?.user_id, path, owner, replaces, name: file.name, size: file.size, time: file.lastModified, mark };
  known().set((all) => ({ ...all, [upload]: row }));
}

export function forget(upload) {
  claims.get(upload)?.();
  claims.delete(upload);
  known().set(({ [upload]: _, ...others }) => others);
  waiting.set((rows) => rows.filter((row) => row.upload !== upload));
}

/** Asks how far those have come that nobody sends any more. */
export async function lookForBegun() {
  const own = Object.entries(known().get()).filter(([, row]) => row.user === session.get()?.user_id);
  if (own.length === 0) return;
  const { uploads } = await get('/uploads', { limit: 1000 });
  const held = (await navigator.locks?.query())?.held ?? [];
  const isClaimed = (upload) => held.some(({ name }) => name === lockName(upload));
  const found = new Map(uploads.map((upload) => [upload.upload_id, upload]));
  for (const [upload] of own.filter(([id]) => !found.has(id))) forget(upload);
  waiting.set(own.filter(([id]) => found.has(id) && !isClaimed(id)).map(([upload, row]) => ({ upload, ...row, offset: found.get(upload).offset })));
}

/** What was begun with this file, where it is the same one. */
export async function begunWith(file, path, owner) {
  const same = (row) => row.name === file.name && row.size === file.size && row.time === file.lastModified;
  const rows = waiting.get().filter((row) => same(row) && (path == null || (row.path === path && row.owner === owner)));
  if (rows.length === 0) return null;
  const mark = await markOf(file);
  return rows.find((row) => row.mark === mark) ?? null;
}
