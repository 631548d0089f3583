/** A full-screen text editor. A save replaces only the version that was loaded, unless the user chooses to overwrite. */
import { nameOf } from '../base/format.js';
import { html, useLayoutEffect, useRef, useState } from '../base/preact.js';
import { useTask } from '../base/task.js';
import { say } from '../base/words.js';
import { changed } from '../files/listing.js';
import { ask } from '../parts/Dialog.js';
import { Failure } from '../parts/Form.js';
import { Icon } from '../parts/Icon.js';
import { ConflictDialog, UnsavedDialog } from './dialogs.js';
import { decode, encode } from './encoding.js';
import { codeOf, latest, load, saveCopy, update } from './storage.js';

/**
 * @typedef {import('./storage.js').Stat} Stat
 * @typedef {{base: import('./storage.js').Loaded, text: string, isCopy?: boolean}} Draft
 *   The text in the editor, and the version that it is based on.
 */

/** @type {Record<string, string>} */
const SAVE_ERRORS = { locked: 'editor.locked', forbidden: 'editor.forbidden', not_found: 'editor.gone' };

/**
 * Stores the draft's text with `write`, and bases the draft on the result.
 *
 * @param {Draft} draft
 * @param {typeof update} write
 * @param {Stat} file
 */
async function store(draft, write, file) {
  const body = encode(draft.text, draft.base);
  const stored = await write(file, body);
  draft.base = { ...(decode(body.buffer) ?? draft.base), file: stored };
  draft.isCopy = write === saveCopy;
  changed();
}

/**
 * Saves over the version that `file` names. If there is a newer one, the user decides.
 *
 * @param {Draft} draft
 * @param {Stat} file
 * @returns {Promise<void>}
 */
async function save(draft, file) {
  try {
    return await store(draft, update, file);
  } catch (error) {
    const code = codeOf(error);
    if (code !== 'version_conflict') throw code in SAVE_ERRORS ? new Error(say(SAVE_ERRORS[code])) : error;
  }
  const current = await latest(file).catch((error) => {
    throw codeOf(error) === 'not_found' ? new Error(say('editor.gone')) : error;
  });
  const theirs = await load(current).catch(() => null);
  // Equal texts need no decision. That is the case after a save whose response was lost.
  const isSame = theirs?.text === draft.text;
  const choice = isSame ? 'reload' : await ask(ConflictDialog, { name: nameOf(current.path), mine: draft.text, theirs: theirs?.text });
  const target = { ...current, content_type: file.content_type };
  if (choice === 'overwrite') await save(draft, target);
  if (choice === 'copy') await store(draft, saveCopy, target);
  if (choice === 'reload' && theirs) {
    Object.assign(draft, { base: theirs, text: theirs.text });
    changed();
  }
}

/** @param {{draft: Draft, close: () => void}} props */
export function Editor({ draft, close }) {
  const frame = useRef(null);
  const area = useRef(null);
  const [, redraw] = useState(0);
  const [run, { busy, error }] = useTask((/** @type {() => Promise<void>} */ work) => work());
  const isDirty = () => draft.text !== draft.base.text;

  useLayoutEffect(() => {
    const dialog = frame.current;
    dialog.showModal();
    area.current.value = draft.text;
    area.current.setSelectionRange(0, 0);
    area.current.focus();
    return () => dialog.close();
  }, []);
  useLayoutEffect(() => {
    if (area.current.value !== draft.text) area.current.value = draft.text;
  }, [draft.base]);

  const { file } = draft.base;
  const name = nameOf(file.path);
  const saveNow = () => isDirty() && run(() => save(draft, draft.base.file));
  const copy = () => run(() => store(draft, saveCopy, file)).then(() => area.current?.focus());
  const leave = async () => {
    const choice = isDirty() ? await ask(UnsavedDialog, { name }) : 'discard';
    if (choice === 'save') await saveNow();
    if (choice === 'discard' || (choice === 'save' && !isDirty())) close();
  };
  const input = () => {
    draft.text = area.current.value;
    redraw((/** @type {number} */ count) => count + 1);
  };
  /** @param {KeyboardEvent} event */
  const key = (event) => {
    const isSave = (event.ctrlKey || event.metaKey) && !event.altKey && event.key.toLowerCase() === 's';
    // Escape is handled here, because a browser lets a page refuse only the first `cancel` event.
    if (!isSave && (event.key !== 'Escape' || event.isComposing)) return;
    event.preventDefault();
    if (isSave) saveNow();
    else leave();
  };
  /** @param {Event} event */
  const cancel = (event) => {
    event.preventDefault();
    if (event.cancelable) leave();
  };
  // A browser can close a dialog without asking, for example on a repeated back gesture.
  const reopen = () => frame.current?.isConnected && frame.current.showModal();

  const saved = draft.isCopy ? say('editor.savedAs', { path: file.path }) : say('editor.saved');
  return html`
    <dialog ref=${frame} class="viewer editor" tabindex="-1" aria-label=${say('editor.title', { name })} onKeyDown=${key} onCancel=${cancel} onClose=${reopen}>
      <header>
        <button type="button" class="plain" aria-label=${say('close')} onClick=${leave}><${Icon} name="back" /></button>
        <h2><span>${name}</span></h2>
        <small role="status">${busy ? say('editor.saving') : isDirty() ? say('editor.unsaved') : saved}</small>
        <button type="button" class="main" aria-disabled=${String(busy || !isDirty())} aria-keyshortcuts="Control+S Meta+S" onClick=${saveNow}>${say('save')}</button>
        ${error && html`
          <div class="save-error">
            <${Failure} error=${error} />
            <button type="button" class="link" onClick=${copy}>${say('editor.saveCopy')}</button>
          </div>
        `}
      </header>
      <div class="stage"><textarea ref=${area} aria-label=${say('editor.content')} spellcheck=${false} autocapitalize="off" onInput=${input}></textarea></div>
    </dialog>
  `;
}
