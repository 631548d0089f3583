/** What was deleted and can be had back. */
import { above, bytes, nameOf, moment, when } from '../base/format.js';
import { useAnswer } from '../base/poll.js';
import { linkTo } from '../base/route.js';
import { useStore } from '../base/store.js';
import { useTask } from '../base/task.js';
import { say } from '../base/words.js';
import { get, post } from '../calls/call.js';
import { Confirm, ask } from '../parts/Confirm.js';
import { Failure } from '../parts/Form.js';
import { Icon } from '../parts/Icon.js';
import { attempt, tell } from '../parts/Notes.js';
import { another } from '../uploads/names.js';
import { html, useState } from '../base/preact.js';
import { each } from './actions.js';
import { changes } from './listing.js';

async function load(signal) {
  const entries = [];
  let cursor = null;
  do {
    const page = await get('/trash', { cursor, limit: 1000 }, { signal });
    entries.push(...page.entries);
    cursor = page.next_cursor;
  } while (cursor);
  // What was deleted last is what is looked for.
  return entries.reverse();
}

/** Back where it was, under another name where there is something else by now. */
async function restore(entry) {
  let to;
  for (;;) {
    try {
      return await post('/trash/restore', { file_id: entry.file_id, to });
    } catch (error) {
      if (error.code !== 'already_exists') throw error;
      to = another(to ?? entry.path);
    }
  }
}

async function erase(file) {
  // A hundred at a time.
  while ((await post('/trash/empty', file ? { file_id: file.file_id } : {})).more && !file);
}

export function TrashPage() {
  // A deletion or its undo may finish after this page has opened.
  const changeCount = useStore(changes);
  const { value: entries, error, again } = useAnswer(load, [changeCount]);
  const [chosen, setChosen] = useState(new Set());
  const selected = entries?.filter((entry) => chosen.has(entry.file_id)) ?? [];
  const toggle = ({ file_id: id }) => setChosen((known) => new Set(known.has(id) ? [...known].filter((other) => other !== id) : [...known, id]));
  const toggleAll = () => setChosen(new Set(selected.length === entries.length ? [] : entries.map((entry) => entry.file_id)));
  const [restoreSelected, { busy }] = useTask(async () => {
    // Folders first: restoring a file creates its missing parent, which would take the name of the deleted folder.
    const depth = (entry) => entry.path.split('/').length;
    const done = await each([...selected].sort((a, b) => depth(a) - depth(b)), restore, 1);
    if (done.length > 0) tell(say('trash.restoredMany', { count: done.length }));
    again();
  });
  const eraseSelected = async () => {
    const question = say('trash.eraseMany.ask', { count: selected.length });
    if (await ask(Confirm, { title: say('trash.erase'), question, label: say('trash.erase'), work: () => each(selected, erase) })) again();
  };
  const back = (entry) =>
    attempt(async () => {
      const { path } = await restore(entry);
      tell(say('trash.restored', { name: nameOf(path), place: nameOf(above(path)) || say('files') }));
      again();
    });
  const forGood = async (file) => {
    const question = file ? say('trash.erase.ask', { name: nameOf(file.path) }) : say('trash.empty.ask', { count: entries.length });
    const sure = await ask(Confirm, { title: say('trash.erase'), question, label: say('trash.erase'), work: () => erase(file) });
    if (sure) again();
  };
  return html`
    <section class="place">
      <div class="title-row">
        <h1 class="title">${say('trash')}</h1>
        ${entries?.length > 0 && html`<button type="button" class="quiet" onClick=${() => forGood()}>${say('trash.empty')}</button>`}
      </div>
      <${Failure} error=${error} />
      ${entries?.length === 0 && html`<div class="empty"><p>${say('trash.nothing')}</p></div>`}
      ${entries?.length > 0 && html`
        <div class="trash-selection">
          <label><input type="checkbox" checked=${selected.length === entries.length} onChange=${toggleAll} /> ${say('files.selectAll')}</label>
          ${selected.length > 0 && html`
            <button type="button" class="link" disabled=${busy} onClick=${restoreSelected}>${say('trash.restoreMany', { count: selected.length })}</button>
            <button type="button" class="link" disabled=${busy} onClick=${eraseSelected}>${say('trash.eraseMany', { count: selected.length })}</button>
          `}
        </div>
      `}
      <ul class="rows trash">
        ${entries?.map((entry) => html`
          <li key=${entry.file_id}>
            <input type="checkbox" checked=${chosen.has(entry.file_id)} aria-label=${say('files.select', { name: nameOf(entry.path) })} onChange=${() => toggle(entry)} />
            <${Icon} name=${entry.kind === 'directory' ? 'folder' : 'file'} />
            <span class="what"><strong>${nameOf(entry.path)}</strong> <small>${say('trash.from')} <a href=${linkTo(above(entry.path))}>${nameOf(above(entry.path)) || say('files')}</a></small></span>
            <span class="size">${bytes(entry.size)}</span>
            <time datetime=${entry.deleted_at} title=${say('trash.until', { time: moment(entry.kept_until) })}>${when(entry.deleted_at)}</time>
            <button type="button" class="link" onClick=${() => back(entry)}>${say('restore')}</button>
            <button type="button" class="plain" aria-label=${say('trash.eraseOne', { name: nameOf(entry.path) })} onClick=${() => forGood(entry)}><${Icon} name="close" /></button>
          </li>
        `)}
      </ul>
    </section>
  `;
}
