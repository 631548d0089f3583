/** One file or directory. */
import { above, bytes, moment, nameOf, when } from '../base/format.js';
import { go, linkTo } from '../base/route.js';
import { say } from '../base/words.js';
import { edit } from '../editor/open.js';
import { Icon, drawingOf } from '../parts/Icon.js';
import { openMenu } from '../parts/Menu.js';
import { attempt } from '../parts/Notes.js';
import { html, useLayoutEffect, useRef } from '../base/preact.js';
import { Exposure } from './Exposure.js';
import { Thumbnail } from './Thumbnail.js';
import { chooseCopy, chooseMove, fetchAll, remove, rename, share } from './actions.js';
import { begin, end, useDrop } from './drag.js';
import { modifiedAt, outermost } from './listing.js';
import { isText } from './text.js';

/** What can be done with one entry, for its menu. */
export function thingsToDo({ entry, open, details, renames }) {
  const isFile = entry.kind === 'file';
  const writable = entry.permission !== 'read';
  const things = [
    { label: say('open'), icon: isFile ? drawingOf(entry) : 'folder', run: open },
    isFile && writable && isText(entry) && { label: say('editor.edit'), icon: 'rename', run: () => attempt(() => edit(entry)) },
    { label: say('download'), icon: 'download', run: () => attempt(() => fetchAll([entry])) },
    { label: say('details'), icon: 'info', run: details },
    null,
    entry.permission === 'owner' && { label: say('share'), icon: 'people', run: () => share(entry) },
    writable && { label: say('rename'), icon: 'rename', run: renames },
    writable && { label: say('move'), icon: 'move', run: () => attempt(() => chooseMove([entry])) },
    isFile && { label: say('copy'), icon: 'copy', run: () => attempt(() => chooseCopy([entry])) },
    null,
    writable && { label: say('delete'), icon: 'trash', danger: true, run: () => attempt(() => remove([entry])) },
  ];
  return things.filter((thing) => thing !== false);
}

export function Row(props) {
  const { entry, index, owner, link, choose, setDetailed, setChosen, setRenamed, selection, isChosen, isRenamed, isGrid, isSearch } = props;
  const [over, drop] = useDrop(entry.path, owner);
  const isFolder = entry.kind === 'directory';
  const details = () => {
    setChosen(new Set([entry.file_id]));
    setDetailed(true);
  };
  const menu = (event) =>
    openMenu(event, thingsToDo({ entry, open: () => go(link), details, renames: () => setRenamed(entry.file_id) }));
  const click = (event) => {
    if (event.target.closest('a, button, input')) return;
    choose(entry, event, !event.ctrlKey && !event.metaKey && !event.shiftKey && !isChosen);
  };
  const [name, folder, modified] = [nameOf(entry.path), above(entry.path), modifiedAt(entry)];
  return html`
    <tr class="${isChosen ? 'chosen' : ''} ${over ? 'over' : ''}" onClick=${click} onDblClick=${() => go(link)} onContextMenu=${menu} aria-rowindex=${index + 2}
      draggable=${!isRenamed && entry.permission !== 'read'} onDragStart=${(event) => begin(event, outermost(selection))} onDragEnd=${end}
      ...${isFolder ? drop : {}}>
      <td class="check"><input type="checkbox" checked=${isChosen} aria-label=${say('files.select', { name })} onClick=${(event) => choose(entry, event)} /></td>
      <td class="name">${isGrid && html`<${Thumbnail} entry=${entry} />`}<div>
        ${!isGrid && html`<${Icon} name=${drawingOf(entry)} />`}
        ${isRenamed ? html`<${NewName} entry=${entry} name=${name} close=${() => setRenamed(null)} />` : html`<${Name} link=${link} name=${name} isFolder=${isFolder} />`}
        ${entry.lock && html`<span class="mark" title=${say('lock.by', { name: entry.lock.owner })}><${Icon} name="lock" size="16" /><span class="unseen">${say('lock.by', { name: entry.lock.owner })}</span></span>`}
        <${Exposure} entry=${entry} />
      </div>${isSearch && html`<a class="folder" href=${linkTo(folder, owner)} draggable="false" title=${say('search.openFolder', { path: folder })}>${folder}</a>`}</td>
      <td class="size">${bytes(entry.size)}</td>
      <td class="time"><time datetime=${modified} title=${moment(modified)}>${when(modified)}</time></td>
      <td class="more"><button type="button" class="plain" aria-haspopup="menu" aria-label=${say('files.more', { name })} onClick=${menu}><${Icon} name="more" /></button></td>
    </tr>
  `;
}

/** A long name loses its middle, never its ending. */
function Name({ link, name, isFolder }) {
  const dot = isFolder ? -1 : name.lastIndexOf('.');
  const cut = dot > 0 && name.length - dot <= 8 ? dot : name.length;
  return html`<a class="open" href=${link} draggable="false" aria-label=${name} title=${name.length > 40 ? name : null}><span class="stem">${name.slice(0, cut)}</span><span class="ending">${name.slice(cut)}</span></a>`;
}

function NewName({ entry, name, close }) {
  const field = useRef(null);
  // Not a moment later: the first letter would go elsewhere.
  useLayoutEffect(() => {
    field.current.focus();
    const dot = entry.kind === 'file' ? name.lastIndexOf('.') : -1;
    field.current.setSelectionRange(0, dot > 0 ? dot : name.length);
  }, []);
  const key = (event) => {
    if (event.key === 'Enter') event.target.blur();
    if (event.key === 'Escape') {
      event.target.value = name;
      event.target.blur();
    }
    event.stopPropagation();
  };
  const done = (event) => {
    close();
    attempt(() => rename(entry, event.target.value));
  };
  return html`<input type="text" ref=${field} defaultValue=${name} aria-label=${say('rename')} onKeyDown=${key} onBlur=${done} />`;
}
