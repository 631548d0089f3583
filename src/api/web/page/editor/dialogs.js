/** The questions that the editor asks. Each closes with the name of the user's choice, or with nothing. */
import { html, useMemo } from '../base/preact.js';
import { say } from '../base/words.js';
import { Changes, compared } from '../files/CompareDialog.js';
import { Dialog } from '../parts/Dialog.js';

/** @param {{name: string, mine: string, theirs?: string, close: (choice?: 'reload' | 'overwrite' | 'copy') => void}} props */
export function ConflictDialog({ name, mine, theirs, close }) {
  const isReadable = theirs !== undefined;
  const found = useMemo(() => isReadable && compared(theirs, mine), [theirs, mine]);
  return html`
    <${Dialog} title=${say('conflict.title', { name })} kind="wide" close=${close}>
      <p>${say('conflict.text')} ${say(isReadable ? 'conflict.legend' : 'conflict.unreadable')}</p>
      ${isReadable && html`<${Changes} found=${found} />`}
      <footer>
        <button type="button" class="quiet" data-first onClick=${() => close()}>${say('editor.continue')}</button>
        <span class="gap"></span>
        ${isReadable && html`<button type="button" class="quiet" onClick=${() => close('reload')}>${say('conflict.reload')}</button>`}
        <button type="button" class="quiet" onClick=${() => close('overwrite')}>${say('conflict.overwrite')}</button>
        <button type="button" class="main" onClick=${() => close('copy')}>${say('editor.saveCopy')}</button>
      </footer>
    <//>
  `;
}

/** @param {{name: string, close: (choice?: 'discard' | 'save') => void}} props */
export const UnsavedDialog = ({ name, close }) => html`
  <${Dialog} title=${say('editor.unsaved')} close=${close}>
    <p>${say('editor.unsaved.ask', { name })}</p>
    <footer>
      <button type="button" class="quiet" data-first onClick=${() => close()}>${say('editor.continue')}</button>
      <button type="button" class="quiet" onClick=${() => close('discard')}>${say('editor.discard')}</button>
      <button type="button" class="main" onClick=${() => close('save')}>${say('save')}</button>
    </footer>
  <//>
`;
