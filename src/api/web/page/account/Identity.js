/** Who lets one in beside the password. */
import { useAnswer } from '../base/poll.js';
import { useStore } from '../base/store.js';
import { say } from '../base/words.js';
import { get, post } from '../calls/call.js';
import { goAndLink, issuer, refusal } from '../calls/issuer.js';
import { Failure } from '../parts/Form.js';
import { attempt } from '../parts/Notes.js';
import { html } from '../base/preact.js';

export function Identity() {
  const { value, again } = useAnswer((signal) => get('/oidc/identity', {}, { signal }), []);
  const why = useStore(refusal);
  if (!value || !(issuer.begin || value.issuer)) return null;
  const unlink = () => attempt(() => post('/oidc/unlink').then(again));
  const host = value.issuer ? new URL(value.issuer).hostname : issuer.host;
  return html`
    <section class="group">
      <header>
        <h2>${say('issuer')}</h2>
        ${value.issuer
          ? html`<button type="button" class="link" onClick=${unlink}>${say('issuer.unlink')}</button>`
          : html`<button type="button" class="link" onClick=${goAndLink}>${say('issuer.link')}</button>`}
      </header>
      <${Failure} error=${why} />
      <p class="fine">${say(value.issuer ? 'issuer.linked' : 'issuer.unlinked', { host })}</p>
    </section>
  `;
}
