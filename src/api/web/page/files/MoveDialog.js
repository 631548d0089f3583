/** Choosing a directory of the tree that something is in. */
import { above, nameOf } from '../base/format.js';
import { useAnswer } from '../base/poll.js';
import { say } from '../base/words.js';
import { Dialog, ask } from '../parts/Dialog.js';
import { Failure } from '../parts/Form.js';
import { Icon } from '../parts/Icon.js';
import { html, useState } from '../base/preact.js';
import { NewFolderDialog } from './NewFolderDialog.js';
import { arranged, children } from './listing.js';

export function MoveDialog({ entries, title, label, copies = false, own = false, close }) {
  const { owner, permission } = entries[0];
  const whose = own || permission === 'owner' ? null : owner;
  const [place, setPlace] = useState(own ? '/' : above(entries[0].path));
  const { value, error, again } = useAnswer((signal) => children(place, whose, signal), [place]);
  const moved = new Set(copies ? [] : entries.map(({ path }) => path));
  const folders = arranged(value ?? [], { by: 'name' }).filter(({ kind, path }) => kind === 'directory' && !moved.has(path));
  const make = async () => {
    const made = await ask(NewFolderDialog, { directory: place, owner: whose });
    if (made) setPlace(made.path);
    again();
  };
  const same = !copies && above(entries[0].path) === place;
  return html`
    <${Dialog} title=${title} close=${close} kind="chooser">
      <p class="here">
        <button type="button" class="plain" disabled=${place === '/'} aria-label=${say('files.up')} onClick=${() => setPlace(above(place))}><${Icon} name="back" /></button>
        <strong aria-live="polite">${nameOf(place) || say('files')}</strong>
      </p>
      <ul class="folders" aria-busy=${!value}>
        ${folders.map(({ path }) => html`
          <li key=${path}><button type="button" onClick=${() => setPlace(path)}><${Icon} name="folder" /><span>${nameOf(path)}</span><${Icon} name="forward" size="16" /></button></li>
        `)}
        ${value && folders.length === 0 && html`<li class="nothing">${say('files.noFolders')}</li>`}
      </ul>
      <${Failure} error=${error} />
      <footer>
        <button type="button" class="quiet" onClick=${make}>${say('files.newFolder')}</button>
        <span class="gap"></span>
        <button type="button" class="quiet" onClick=${() => close()}>${say('cancel')}</button>
        <button type="button" class="main" disabled=${same} onClick=${() => close(place)}>${label}</button>
      </footer>
    <//>
  `;
}
