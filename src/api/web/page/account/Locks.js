/** Files that nobody else may change meanwhile. */
import { moment, nameOf } from '../base/format.js';
import { useAnswer } from '../base/poll.js';
import { say } from '../base/words.js';
import { get, post } from '../calls/call.js';
import { attempt } from '../parts/Notes.js';
import { html } from '../base/preact.js';

export function Locks() {
  const { value, again } = useAnswer((signal) => get('/locks', {}, { signal }), []);
  if (!value || value.locks.length === 0) return null;
  const end = (lock) => attempt(() => post('/locks/break', { file_id: lock.file_id }).then(again));
  return html`
    <section class="group">
      <header><h2>${say('locks')}</h2></header>
      <ul class="rows">
        ${value.locks.map((lock) => html`
          <li key=${lock.file_id}>
            <span class="what"><strong>${nameOf(lock.path)}</strong> <small>${lock.path}</small></span>
            <span>${say('locks.until', { time: moment(lock.expires_at) })}</span>
            <button type="button" class="link" onClick=${() => end(lock)}>${say('lock.break')}</button>
          </li>
        `)}
      </ul>
    </section>
  `;
}
