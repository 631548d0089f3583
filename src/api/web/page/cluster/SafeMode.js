/** Why safe mode is on, what waits to be deleted, and the button that turns it off. */
import { bytes, number } from '../base/format.js';
import { html } from '../base/preact.js';
import { say } from '../base/words.js';
import { post } from '../calls/call.js';
import { Confirm, ask } from '../parts/Confirm.js';
import { attempt } from '../parts/Notes.js';
import { look } from './watch.js';

/**
 * The response of `GET /safe-mode`.
 * @typedef {object} State
 * @property {boolean} on
 * @property {{reason: string, detail: string}[]} causes
 * @property {number} released_copies
 * @property {number} orphans
 * @property {number} orphan_bytes
 */

/**
 * @param {{state: State | null, admin: boolean}} properties
 * @returns {unknown}
 */
export function SafeMode({ state, admin }) {
  if (!state?.on) return null;
  const counts = {
    released: number(state.released_copies),
    orphans: number(state.orphans),
    size: bytes(state.orphan_bytes),
  };
  const turnOff = async () => {
    const sure = await ask(Confirm, {
      title: say('safeMode.off'),
      question: `${say('safeMode.pending', counts)} ${say('safeMode.ask')}`,
      label: say('safeMode.off'),
      work: () => post('/admin/safe-mode', { on: false, accept: state.causes.map(({ reason }) => reason) }),
    });
    if (sure) attempt(look);
  };
  return html`
    <section class="group safe-mode">
      <header>
        <h2>${say('safeMode')}</h2>
        ${admin && html`<button type="button" class="link" onClick=${turnOff}>${say('safeMode.off')}</button>`}
      </header>
      ${state.causes.map(({ reason, detail }) => html`<p key=${reason}>${detail}</p>`)}
      <p class="fine">${say('safeMode.pending', counts)}</p>
    </section>
  `;
}
