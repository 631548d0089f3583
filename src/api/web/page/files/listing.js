/** What is in a directory, in the order that its reader wants. */
import { above, nameOf } from '../base/format.js';
import { kept, store } from '../base/store.js';
import { language } from '../base/words.js';
import { get } from '../calls/call.js';
import { useEffect, useState } from '../base/preact.js';
import { followChanges } from './feed.js';

const PAGE = 1000;
/** Others change what is there as well. Large directories are not asked for again by themselves. */
const AGAIN_MS = 20_000;

/** By what a listing is sorted: `{by: 'name' | 'size' | 'modified_at', down}`. */
export const order = kept(localStorage, 'ringmaster.order', { by: 'name', down: false });
/** How a listing is shown: `'list'` or `'grid'`. */
export const layout = kept(localStorage, 'ringmaster.layout', 'list');
/** Counts up when this page has changed something anywhere. */
export const changes = store(0);
export const changed = () => changes.set((count) => count + 1);

/** All entries of a directory, page by page; `told` hears of what has come so far. */
export async function children(path, owner, signal, told = () => {}) {
  const files = [];
  let cursor = null;
  do {
    const page = await get('/list', { path, owner, limit: PAGE, cursor }, { signal });
    files.push(...page.files);
    cursor = page.next_cursor;
    told(files, cursor === null);
  } while (cursor);
  return files;
}

/** `{entries, whole, error}` of a directory, kept up to date. `entries` is null before the first have come. */
export function useListing(path, owner) {
  const about = `${owner ?? ''} ${path}`;
  const [state, setState] = useState({ about, entries: null });
  useEffect(() => {
    let [timer, over] = [null, false];
    let stop = new AbortController();
    const load = async () => {
      clearTimeout(timer);
      stop.abort(new Error('asked anew'));
      const mine = (stop = new AbortController());
      const current = () => !over && mine === stop;
      let count = 0;
      try {
        const all = await children(path, owner, mine.signal, (files, whole) => {
          count = files.length;
          // What is shown stays until the new state is whole; the first page of a new place comes at once.
          if (current()) setState((known) => (whole || known.about !== about || !known.entries || !known.whole ? { about, entries: [...files], whole } : known));
        });
        count = all.length;
      } catch (error) {
        if (current() && !mine.signal.aborted) setState((known) => ({ about, entries: known.about === about ? known.entries : null, error }));
      }
      if (current() && count <= PAGE) timer = setTimeout(again, AGAIN_MS);
    };
    const again = () => (document.hidden ? null : load());
    const ends = changes.watch(load);
    const unfollow = followChanges({ path, owner }, load);
    return () => {
      over = true;
      clearTimeout(timer);
      stop.abort(new Error('another place'));
      ends();
      unfollow();
    };
  }, [about]);
  return state.about === about ? state : { entries: null };
}

/** The file's own modification time if its uploader sent one, otherwise the time of the upload. */
export const modifiedAt = (entry) => entry.mtime ?? entry.modified_at;

const BY = { size: (entry) => entry.size ?? -1, modified_at: modifiedAt };

/** Ignores case and Unicode normalization, as `/search` does. */
const folded = (text) => text.normalize('NFD').toLowerCase().toUpperCase().normalize('NFC');

/** Directories first, then as the reader wants it; `found` is a part of the names. */
export function arranged(entries, { by, down }, found = '') {
  const names = new Intl.Collator(language(), { numeric: true, sensitivity: 'base' });
  const wanted = folded(found.trim());
  const compare = (a, b) => {
    if (a.kind !== b.kind) return a.kind === 'directory' ? -1 : 1;
    const [one, other] = by === 'name' ? [0, 0] : [BY[by](a), BY[by](b)];
    const first = one < other ? -1 : one > other ? 1 : names.compare(nameOf(a.path), nameOf(b.path));
    return down ? -first : first;
  };
  const named = (entry) => !wanted || folded(nameOf(entry.path)).includes(wanted);
  return entries.filter(named).sort(compare);
}

/** Omits entries inside a folder that is also given. Search results can contain both, and a move or deletion needs only the folder. */
export function outermost(entries) {
  const paths = new Set(entries.map(({ path }) => path));
  const isCovered = (path) => path !== '/' && (paths.has(path) || isCovered(above(path)));
  return entries.filter(({ path }) => !isCovered(above(path)));
}

export const isIn = (entry, directory) => above(entry.path) === directory;
