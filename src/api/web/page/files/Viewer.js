/** One file, as large as there is room, and its neighbours a key away. */
import { bytes, nameOf } from '../base/format.js';
import { useStore } from '../base/store.js';
import { useTask } from '../base/task.js';
import { say } from '../base/words.js';
import { edit, editing } from '../editor/open.js';
import { Failure } from '../parts/Form.js';
import { Icon, drawingOf } from '../parts/Icon.js';
import { html, useEffect, useRef, useState } from '../base/preact.js';
import { fetchAll } from './actions.js';
import { Preview } from './Preview.js';
import { isMarkdown, isText } from './text.js';

/** The header's buttons. A failure is shown here, because notifications appear behind the viewer. */
function Actions({ file, source, setSource }) {
  const [run, { error }] = useTask((work) => work());
  return html`
    ${isMarkdown(file) && html`<button type="button" class=${source ? 'tool pressed' : 'tool'} aria-pressed=${source} onClick=${() => setSource(!source)}><${Icon} name="text" /><span>${say('viewer.source')}</span></button>`}
    ${isText(file) && html`<button type="button" class="tool" onClick=${() => run(() => edit(file))}><${Icon} name="rename" /><span>${say('editor.edit')}</span></button>`}
    <button type="button" class="tool" onClick=${() => run(() => fetchAll([file]))}><${Icon} name="download" /><span>${say('download')}</span></button>
    <${Failure} error=${error} />
  `;
}

export function Viewer({ file, files, close }) {
  const frame = useRef(null);
  const at = files.findIndex(({ file_id: id }) => id === file.file_id);
  // Neighbours take the place of one another: one step back leads out.
  const turn = (by) => {
    const next = files[at + by];
    if (next) location.replace(location.hash.replace(/view=.*/, `view=${next.file_id}`));
  };
  const [source, setSource] = useState(false);
  const isEditing = useStore(editing, Boolean);
  // The modal that opens last is on top, and the viewer must not cover an open editor.
  useEffect(() => {
    if (!isEditing && !frame.current.open) frame.current.showModal();
  }, [isEditing]);
  useEffect(() => {
    const dialog = frame.current;
    return () => dialog.close();
  }, []);
  // The focused button may have gone with the previous file, and the arrow keys need the focus in here.
  useEffect(() => {
    if (!frame.current.contains(document.activeElement)) frame.current.focus();
  }, [file.file_id]);
  const key = (event) => {
    if (event.target.closest('video, audio, input, .scrolls')) return;
    if (event.key === 'ArrowRight') turn(1);
    else if (event.key === 'ArrowLeft') turn(-1);
  };
  const cancel = (event) => {
    event.preventDefault();
    close();
  };
  const name = nameOf(file.path);
  return html`
    <dialog ref=${frame} class="viewer" tabindex="-1" aria-label=${name} onCancel=${cancel} onKeyDown=${key}>
      <header>
        <button type="button" class="plain" aria-label=${say('close')} onClick=${close}><${Icon} name="back" /></button>
        <h2><${Icon} name=${drawingOf(file)} /> <span>${name}</span> <small>${bytes(file.size)}</small></h2>
        <${Actions} key=${file.file_id} ...${{ file, source, setSource }} />
      </header>
      <div class="stage"><${Preview} key=${isText(file) ? file.file_id : `${file.file_id}-${file.version}`} file=${file} source=${source} /></div>
      ${files.length > 1 && html`
        <footer>
          <button type="button" class="plain" disabled=${at <= 0} aria-label=${say('viewer.before')} onClick=${() => turn(-1)}><${Icon} name="back" /></button>
          <span aria-live="polite">${say('viewer.place', { at: at + 1, count: files.length })}</span>
          <button type="button" class="plain" disabled=${at >= files.length - 1} aria-label=${say('viewer.next')} onClick=${() => turn(1)}><${Icon} name="forward" /></button>
        </footer>
      `}
    </dialog>
  `;
}

