/** Words that come and go by themselves: what was done, with the way back, and what failed. */
import { store, useStore } from '../base/store.js';
import { say } from '../base/words.js';
import { html } from '../base/preact.js';
import { Words } from './Form.js';
import { Icon } from './Icon.js';

const SHOWN_MS = 8_000;

const notes = store([]);
let next = 1;

const drop = (id) => notes.set((all) => all.filter((note) => note.id !== id));

/** Says what was done; `undo` takes it back. */
export function tell(text, undo) {
  const id = (next += 1);
  notes.set((all) => [...all.slice(-2), { id, text, undo }]);
  setTimeout(() => drop(id), SHOWN_MS);
}

/** Says what failed, until it is closed. */
export function complain(error) {
  if (error.name === 'AbortError') return;
  const id = (next += 1);
  notes.set((all) => [...all.slice(-2), { id, text: html`<${Words} text=${error.message} />`, bad: true }]);
}

/** Does something, and complains where it fails. */
export const attempt = (work) => work().catch(complain);

function Note({ note }) {
  const back = () => {
    drop(note.id);
    attempt(note.undo);
  };
  return html`
    <li class=${note.bad ? 'note bad' : 'note'}>
      <span role=${note.bad ? 'alert' : null}>${note.text}</span>
      ${note.undo && html`<button type="button" class="link" onClick=${back}>${say('undo')}</button>`}
      <button type="button" class="plain" aria-label=${say('close')} onClick=${() => drop(note.id)}><${Icon} name="close" size="16" /></button>
    </li>
  `;
}

export const Notes = () => html`
  <ul class="notes" aria-live="polite">${useStore(notes).map((note) => html`<${Note} key=${note.id} note=${note} />`)}</ul>
`;
