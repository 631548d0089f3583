/** What can be done with files and directories. Each says what was done, and how to have it back. */
import { above, below, nameOf } from '../base/format.js';
import { say } from '../base/words.js';
import { get, post } from '../calls/call.js';
import { download } from '../calls/tickets.js';
import { ask } from '../parts/Dialog.js';
import { complain, tell } from '../parts/Notes.js';
import { another, checkedName } from '../uploads/names.js';
import { MoveDialog } from './MoveDialog.js';
import { NewFolderDialog } from './NewFolderDialog.js';
import { ShareDialog } from './ShareDialog.js';
import { isVersioned } from './buckets.js';
import { changed } from './listing.js';

const AT_ONCE = 4;

/** Does the same with each, a few at a time; answers those with which it went well, and complains about the first that failed. */
export async function each(entries, work, atOnce = AT_ONCE) {
  const [rest, done] = [[...entries], []];
  let failed = null;
  const lane = async () => {
    for (let entry = rest.shift(); entry; entry = rest.shift()) {
      await work(entry).then(
        () => done.push(entry),
        (error) => (failed ??= error),
      );
    }
  };
  await Promise.all(Array.from({ length: atOnce }, lane));
  changed();
  if (failed) complain(failed);
  return done;
}

const what = (entries) => ({ count: entries.length, name: nameOf(entries[0]?.path ?? '') });

export async function remove(entries) {
  // Files share the retention of their folder. Search results come from several, and a folder may set its own.
  const retentions = new Map();
  const [erased, marked] = [new Set(), new Set()];
  const deleted = await each(entries, async (entry) => {
    const { file_id } = entry;
    const folder = entry.kind === 'directory' ? entry.path : above(entry.path);
    if (!retentions.has(folder)) retentions.set(folder, get('/retention', { file_id }, { patience: 0 }).catch(() => null));
    let retention = await retentions.get(folder);
    // A versioned bucket itself gets no delete marker: it uses the trash of the tree around it.
    if (isVersioned(retention) && above(entry.path) === '/') retention = await get('/retention', { path: '/' }, { patience: 0 }).catch(() => null);
    await post('/delete', { file_id, recursive: true });
    if (retention?.effective.trash_ms === 0) (isVersioned(retention) ? marked : erased).add(entry);
  });
  const done = deleted.filter((entry) => !erased.has(entry) && !marked.has(entry));
  if (marked.size > 0) tell(say('bucket.deleted', what([...marked])));
  if (erased.size > 0) tell(say('files.deleted.noTrash', what([...erased])));
  if (done.length === 0) return;
  const back = async () => {
    await each(done, (entry) =>
      post('/trash/restore', { file_id: entry.file_id }).catch((error) => {
        // An empty directory is not kept in the trash.
        if (entry.kind === 'directory' && error.code === 'not_found') return post('/mkdir', { path: entry.path });
        throw error;
      }),
    );
  };
  if (done[0].permission === 'owner') tell(say('files.deleted', what(done)), back);
  else tell(say('files.deleted.shared', { ...what(done), owner: done[0].owner }));
}

export async function rename(entry, typed) {
  if (typed === nameOf(entry.path) || !typed.trim()) return;
  const name = checkedName(typed);
  const to = below(above(entry.path), name);
  if (to === entry.path) return;
  await post('/move', { from: entry.path, to, owner: entry.owner });
  changed();
  tell(say('files.renamed', { name }), async () => {
    await post('/move', { from: to, to: entry.path, owner: entry.owner });
    changed();
  });
}

/** Into a directory of the same tree. */
export async function moveTo(entries, directory) {
  const moves = entries.filter((entry) => above(entry.path) !== directory && entry.path !== directory);
  const target = (entry) => below(directory, nameOf(entry.path));
  const done = await each(moves, (entry) => post('/move', { from: entry.path, to: target(entry), owner: entry.owner }));
  if (done.length === 0) return;
  tell(say('files.moved', { ...what(done), place: nameOf(directory) || say('files') }), () =>
    each(done, (entry) => post('/move', { from: target(entry), to: entry.path, owner: entry.owner })),
  );
}

/** No byte is moved. What has a name that is taken gets another. */
export async function copyTo(entries, directory, owner) {
  const files = entries.filter((entry) => entry.kind === 'file');
  const done = await each(files, async (entry) => {
    let to = below(directory, nameOf(entry.path));
    for (;;) {
      try {
        return await post('/copy', { file_id: entry.file_id, to, to_owner: owner });
      } catch (error) {
        if (error.code !== 'already_exists') throw error;
        to = another(to);
      }
    }
  });
  if (done.length > 0) tell(say('files.copied', { ...what(done), place: nameOf(directory) || say('files') }));
}

export async function chooseMove(entries) {
  const place = await ask(MoveDialog, { entries, title: say('files.move.title', what(entries)), label: say('files.move.here') });
  if (place) await moveTo(entries, place);
}

/** Within the tree that they are in; `own` has them copied into the reader's. */
export async function chooseCopy(entries, own = false) {
  const title = say('files.copy.title', what(entries));
  const place = await ask(MoveDialog, { entries, title, label: say('files.copy.here'), copies: true, own });
  if (place) await copyTo(entries, place, own ? undefined : entries[0].owner);
}

export const share = (entry) => ask(ShareDialog, { entry });

export async function newFolder(directory, owner) {
  const made = await ask(NewFolderDialog, { directory, owner });
  if (made) changed();
  return made;
}

/** A file as it is, all else as one archive. */
export async function fetchAll(entries) {
  if (entries.length === 1) return download(entries[0]);
  const [{ path, owner }] = entries;
  if (entries.some((entry) => above(entry.path) !== above(path))) throw new Error(say('download.oneFolder'));
  return download(await get('/stat', { path: above(path), owner }), { names: entries.map((entry) => nameOf(entry.path)) });
}
