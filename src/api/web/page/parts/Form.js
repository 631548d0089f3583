/** A form that does one thing, says that it is at it, and says what went wrong beside what caused it. */
import { useTask } from '../base/task.js';
import { say } from '../base/words.js';
import { html, useState } from '../base/preact.js';

let count = 0;

/** `work` gets the fields by their names. */
export function Form({ work, done, label, danger = false, cancel, children }) {
  const [run, { busy, error }] = useTask(work);
  const submit = async (event) => {
    event.preventDefault();
    const answer = await run(Object.fromEntries(new FormData(event.target)));
    if (answer !== undefined) done?.(answer);
  };
  return html`
    <form onSubmit=${submit} aria-busy=${busy}>
      ${children}
      <${Failure} error=${error} />
      <footer>
        ${cancel && html`<button type="button" class="quiet" onClick=${() => cancel()}>${say('cancel')}</button>`}
        <button class=${danger ? 'main danger' : 'main'} disabled=${busy}>${label}</button>
      </footer>
    </form>
  `;
}

/** What the interface says about an error: what is wrong, and what to do. */
export const Failure = ({ error }) => (error ? html`<p class="failure" role="alert"><${Words} text=${error.message} /></p>` : null);

/** A sentence in which commands stand between backticks. */
export const Words = ({ text }) => sentence(text).split('`').map((part, at) => (at % 2 ? html`<code>${part}</code>` : part));

/** The interface's details begin small, since they stand behind a colon in a terminal. */
export const sentence = (text = '') => text.charAt(0).toUpperCase() + text.slice(1) + (/[.!?]$/.test(text) ? '' : '.');

export function Field({ label, hint, name, type = 'text', ...values }) {
  const [id] = useState(() => `${name}-${(count += 1)}`);
  return html`
    <div class="field">
      <label for=${id}>${label}</label>
      <input id=${id} name=${name} type=${type} aria-describedby=${hint ? `${id}-hint` : null} ...${values} />
      ${hint && html`<small id="${id}-hint">${hint}</small>`}
    </div>
  `;
}
