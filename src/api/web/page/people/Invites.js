/** Invitations, each of which makes one account. */
import { moment } from '../base/format.js';
import { useAnswer } from '../base/poll.js';
import { say } from '../base/words.js';
import { get, post } from '../calls/call.js';
import { publicUrl } from '../calls/nodes.js';
import { ask } from '../parts/Dialog.js';
import { attempt } from '../parts/Notes.js';
import { html } from '../base/preact.js';
import { Secret } from './Secret.js';

export function Invites() {
  const { value, again } = useAnswer((signal) => get('/admin/invites', {}, { signal }), []);
  const make = () =>
    attempt(async () => {
      const { invite, expires_at: ends } = await post('/admin/invites', {});
      again();
      const text = `${publicUrl()}/#/?invite=${invite}`;
      await ask(Secret, { title: say('invites.made'), text, hint: say('invites.hint', { time: moment(ends) }) });
    });
  const revoke = (id) => attempt(() => post('/admin/invites/revoke', { invite_id: id }).then(again));
  return html`
    <section class="group">
      <header><h2>${say('invites')}</h2><button type="button" class="link" onClick=${make}>${say('invites.make')}</button></header>
      <ul class="rows">
        ${value?.invites.map(({ invite_id: id, made_by: by, expires_at: ends }) => html`
          <li key=${id}>
            <span class="what"><code>${id.slice(0, 10)}</code> <small>${say('invites.by', { name: by })}</small></span>
            <span>${say('locks.until', { time: moment(ends) })}</span>
            <button type="button" class="link" onClick=${() => revoke(id)}>${say('invites.revoke')}</button>
          </li>
        `)}
        ${value?.invites.length === 0 && html`<li class="nothing">${say('invites.none')}</li>`}
      </ul>
    </section>
  `;
}
