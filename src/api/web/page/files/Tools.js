/** What can be done here: with the directory, or with what is selected in it. */
import { useStore } from '../base/store.js';
import { say } from '../base/words.js';
import { newTextFile } from '../editor/open.js';
import { Icon } from '../parts/Icon.js';
import { openMenu } from '../parts/Menu.js';
import { attempt } from '../parts/Notes.js';
import { choose } from '../uploads/pick.js';
import { upload } from '../uploads/queue.js';
import { html, useEffect, useRef } from '../base/preact.js';
import { chooseCopy, chooseMove, fetchAll, newFolder, remove, share } from './actions.js';
import { layout, outermost } from './listing.js';

const Tool = ({ icon, label, run, kind = '' }) => html`
  <button type="button" class="tool ${kind}" onClick=${run} title=${label}><${Icon} name=${icon} /><span>${label}</span></button>
`;

export function Tools(props) {
  return props.selected.length > 0 ? html`<${Selected} ...${props} />` : html`<${Here} ...${props} />`;
}

function Selected({ selected, clear, setDetailed, detailed }) {
  const files = selected.filter(({ kind }) => kind === 'file');
  const owned = selected.every(({ permission }) => permission === 'owner');
  const writable = selected.every(({ permission }) => permission !== 'read');
  const after = (work, entries = outermost(selected)) => () => attempt(() => work(entries).then(clear));
  return html`
    <div class="tools selected" role="toolbar" aria-label=${say('files.selected', { count: selected.length })}>
      <button type="button" class="plain" aria-label=${say('files.selectNone')} onClick=${clear}><${Icon} name="close" /></button>
      <strong aria-live="polite">${say('files.selected', { count: selected.length })}</strong>
      <${Tool} icon="download" label=${say('download')} run=${() => attempt(() => fetchAll(outermost(selected)))} />
      ${selected.length === 1 && owned && html`<${Tool} icon="people" label=${say('share')} run=${() => share(selected[0])} />`}
      ${writable && html`<${Tool} icon="move" label=${say('move')} run=${after(chooseMove)} />`}
      ${files.length > 0 && html`<${Tool} icon="copy" label=${say('copy')} run=${after(chooseCopy, selected)} />`}
      ${writable && html`<${Tool} icon="trash" label=${say('delete')} run=${after(remove)} />`}
      <${Tool} icon="info" label=${say('details')} kind=${detailed ? 'pressed' : ''} run=${() => setDetailed(!detailed)} />
    </div>
  `;
}

function Here({ path, owner, found, setFound, setDeep, writable, setDetailed, detailed }) {
  const field = useRef(null);
  const isGrid = useStore(layout) === 'grid';
  const switchLabel = say(isGrid ? 'files.showList' : 'files.showGrid');
  // Who types anywhere looks for a name.
  useEffect(() => {
    const key = (event) => {
      const typing = event.target.closest('input, textarea, select, dialog, [role=menu]');
      if (typing || event.ctrlKey || event.metaKey || event.altKey || event.key.length !== 1 || event.key === ' ') return;
      field.current?.focus();
    };
    addEventListener('keydown', key);
    return () => removeEventListener('keydown', key);
  }, []);
  const take = (options) => attempt(() => choose(options).then((files) => upload(files, path, owner)));
  const kinds = (event) =>
    openMenu(event, [
      { label: say('upload.files'), icon: 'file', run: () => take() },
      { label: say('upload.folder'), icon: 'folder', run: () => take({ folder: true }) },
    ]);
  const fieldKey = (event) => {
    if (event.key === 'Enter' && !event.isComposing) setDeep(true);
    if (event.key !== 'Escape') return;
    setFound('');
    setDeep(false);
    field.current.blur();
  };
  return html`
    <div class="tools" role="toolbar" aria-label=${say('files.tools')}>
      <label class="find">
        <${Icon} name="find" />
        <input type="search" ref=${field} value=${found} placeholder=${say('files.find')} aria-label=${say('files.find')}
          onInput=${(event) => setFound(event.target.value)} onKeyDown=${fieldKey} />
      </label>
      <button type="button" class="tool" title=${switchLabel} aria-label=${switchLabel} onClick=${() => layout.set(isGrid ? 'list' : 'grid')}><${Icon} name=${isGrid ? 'list' : 'grid'} /></button>
      <${Tool} icon="info" label=${say('details')} kind=${detailed ? 'pressed quiet-tool' : 'quiet-tool'} run=${() => setDetailed(!detailed)} />
      ${writable && html`
        <${Tool} icon="text" label=${say('editor.new')} run=${() => attempt(() => newTextFile(path, owner))} />
        <${Tool} icon="newFolder" label=${say('files.newFolder')} run=${() => newFolder(path, owner)} />
        <button type="button" class="main" aria-haspopup="menu" aria-label=${say('upload')} onClick=${kinds}><${Icon} name="upload" /><span>${say('upload')}</span></button>
      `}
    </div>
  `;
}
