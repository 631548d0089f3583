/** What the file views need to know about buckets, which are top-level folders. */
import { store } from '../base/store.js';
import { get } from '../calls/call.js';

/** @typedef {{name: string, owner: string, public: boolean}} Bucket */

/** Badges use data of this age without asking again. */
const FRESH_MS = 30_000;

/** `Bucket[]`, or null before the first response. */
export const publicBuckets = store(null);

const latest = { turn: 0, at: 0 };

export async function loadPublicBuckets() {
  const turn = ++latest.turn;
  latest.at = Date.now();
  const found = [];
  let cursor = null;
  do {
    /** @type {{buckets: Bucket[], next_cursor: string | null}} */
    const page = await get('/buckets', { cursor, limit: 1000 }, {});
    if (turn !== latest.turn) return;
    found.push(...page.buckets.filter((bucket) => bucket.public));
    cursor = page.next_cursor;
  } while (cursor);
  publicBuckets.set(found);
}

export function refreshPublicBuckets() {
  // A listing reports connection problems itself.
  if (Date.now() - latest.at > FRESH_MS) loadPublicBuckets().catch(() => {});
}

/**
 * Whether the bucket's versioning applies in place of retention. It is reported as the largest possible values.
 * @param {{effective: {versions_keep: number}} | null} retention
 */
export const isVersioned = (retention) => retention?.effective.versions_keep === 2 ** 32 - 1;

/**
 * A name with other characters is not a valid bucket name.
 * @param {{kind: string, path: string}} entry
 */
export const isBucket = ({ kind, path }) => kind === 'directory' && /^\/[\w.-]+$/.test(path);

/**
 * Whether an item is a public bucket or lies in one.
 * @param {Bucket[] | null} buckets
 * @param {{path: string, owner: string}} item
 */
export const isInPublicBucket = (buckets, { path, owner }) =>
  (buckets ?? []).some((bucket) => bucket.owner === owner && bucket.name === path.split('/')[1]);
