/** Where one can go, and the ring that says whether everything is whole. */
import { usePoll } from '../base/poll.js';
import { useStore } from '../base/store.js';
import { say } from '../base/words.js';
import { renewSession, session } from '../calls/session.js';
import { look, seen } from '../cluster/watch.js';
import { verdict } from '../cluster/verdict.js';
import { RingMark } from '../parts/RingMark.js';
import { Icon } from '../parts/Icon.js';
import { lookForBegun } from '../uploads/begun.js';
import { html, useEffect } from '../base/preact.js';

/** Seldom: who wants to know more looks at the cluster, which is asked every two seconds. */
const EVERY_MS = 15_000;

export function Top({ page }) {
  const known = useStore(seen);
  const name = useStore(session, (value) => value?.username);
  usePoll(look, EVERY_MS);
  useEffect(() => {
    renewSession().catch(() => {});
    lookForBegun().catch(() => {});
  }, []);
  const whole = known ? verdict(known) : null;
  const states = known?.ring?.servers.map(({ state, leaving }) => (leaving ? 'draining' : state));
  const link = (to, label = say(to)) => html`<a href="#/${to}" aria-current=${page === to ? 'page' : null}>${label}</a>`;
  return html`
    <header class="top">
      <a class="skip" href="#main" onClick=${toMain}>${say('skip')}</a>
      <a class="home" href="#/cluster" title=${whole?.headline ?? 'Ringmaster'}>
        <${RingMark} states=${states} label=${whole?.headline ?? 'Ringmaster'} />
      </a>
      <nav aria-label=${say('places')}>${link('files')}${link('shared')}${link('trash')}${link('cluster')}</nav>
      <a class="you" href="#/you" aria-current=${page === 'you' ? 'page' : null}><${Icon} name="people" /><span>${name}</span></a>
    </header>
  `;
}

/** The hash is where the reader is, so a link within the page cannot use it. */
function toMain(event) {
  event.preventDefault();
  document.getElementById('main').focus();
}
