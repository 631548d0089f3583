/** The user's public links and the items that they have shared: one copy for badges, dialogs and "Shared by me". */
import { route } from '../base/route.js';
import { store } from '../base/store.js';
import { get } from '../calls/call.js';

/**
 * @typedef {{max_files: number, max_bytes: number, files: number, bytes: number}} UploadLimits
 * @typedef {object} Link
 * @property {string} access_key
 * @property {string} name
 * @property {'download' | 'upload'} kind
 * @property {string | null} link
 * @property {number} file_id
 * @property {string | null} path
 * @property {string | null} owner
 * @property {string | null} expires_at
 * @property {boolean} password
 * @property {number | null} downloads
 * @property {number} downloaded
 * @property {UploadLimits | null} uploads
 */
/** @typedef {{file_id: number, path: string, kind: string, with: string[]}} GivenShare */
/** @typedef {{file_id: number, path: string, owner: string}} Item */

/** Badges use data of this age without asking again. */
const FRESH_MS = 30_000;

/** `Link[]`, or null before the first response. */
export const ownLinks = store(null);
/** `Map<number, GivenShare>` by file id, or null before the first response. */
export const givenShares = store(null);

/** For each list: the number of its latest request, and when that began. */
const latest = { links: { turn: 0, at: 0, place: '' }, shares: { turn: 0, at: 0 } };

export async function loadLinks() {
  const turn = ++latest.links.turn;
  latest.links.at = Date.now();
  const { links } = await get('/links', {}, {});
  if (turn === latest.links.turn) ownLinks.set(links);
}

export async function loadGivenShares() {
  const turn = ++latest.shares.turn;
  latest.shares.at = Date.now();
  const shares = new Map();
  let cursor = null;
  do {
    /** @type {{shares: GivenShare[], next_cursor: string | null}} */
    const page = await get('/shares/given', { cursor }, {});
    if (turn !== latest.shares.turn) return;
    for (const share of page.shares) shares.set(share.file_id, share);
    cursor = page.next_cursor;
  } while (cursor);
  givenShares.set(shares);
}

/** Reloads what is stale. Links are matched by path, which a move changes, so they are also reloaded in each folder. */
export function refreshBadges() {
  const { page, owner, path } = route.get();
  const place = JSON.stringify([page, owner, path]);
  // A listing reports connection problems itself.
  const ignore = () => {};
  if (place !== latest.links.place || Date.now() - latest.links.at > FRESH_MS) loadLinks().catch(ignore);
  if (Date.now() - latest.shares.at > FRESH_MS) loadGivenShares().catch(ignore);
  latest.links.place = place;
}

/**
 * The links to an item, then the download links to the folders above it.
 * @param {Link[]} links
 * @param {Item} item
 */
export function linksOf(links, item) {
  const above = links.filter(
    ({ kind, file_id, owner, path }) =>
      kind === 'download' && file_id !== item.file_id && owner === item.owner && (path === '/' || item.path.startsWith(`${path}/`)),
  );
  return [...links.filter((link) => link.file_id === item.file_id), ...above];
}
