/** The door: logging in, making an account, or using a code that somebody gave. */
import { useStore } from '../base/store.js';
import { say } from '../base/words.js';
import { issuer, refusal } from '../calls/issuer.js';
import { farewell, logIn, signUp, stay } from '../calls/session.js';
import { Failure, Field, Form } from '../parts/Form.js';
import { arc } from '../parts/RingMark.js';
import { html, useState } from '../base/preact.js';

const NAME = { autocapitalize: 'none', spellcheck: 'false', required: true };

const Stay = () => html`
  <label class="switch"><input type="checkbox" checked=${useStore(stay)} onChange=${(event) => stay.set(event.target.checked)} /> <span>${say('stay')}</span></label>
`;

const Known = ({ name }) => html`
  <${Form} label=${say('signIn')} work=${({ username, password }) => logIn(username.trim(), password)}>
    <${Field} name="username" label=${say('username')} autocomplete="username" value=${name} autofocus ...${NAME} />
    <${Field} name="password" type="password" label=${say('password')} autocomplete="current-password" required />
    <${Stay} />
  <//>
`;

const New = () => html`
  <${Form} label=${say('signUp')} work=${({ username, password, code }) => signUp(username.trim(), password, code)}>
    <${Field} name="username" label=${say('username')} autocomplete="username" hint=${say('username.hint')} autofocus ...${NAME} />
    <${Field} name="password" type="password" label=${say('password')} autocomplete="new-password" minlength="8" hint=${say('password.hint')} required />
    <${Field} name="code" label=${say('code')} autocomplete="off" spellcheck="false" value=${invitation()} hint=${say('code.hint')} />
    <${Stay} />
  <//>
`;

const Coded = () => html`
  <${Form} label=${say('signIn')} work=${({ username, code, password }) => logIn(username.trim(), code.trim(), password)}>
    <${Field} name="username" label=${say('username')} autocomplete="username" autofocus ...${NAME} />
    <${Field} name="code" label=${say('code.once')} autocomplete="one-time-code" spellcheck="false" required />
    <${Field} name="password" type="password" label=${say('password.new')} autocomplete="new-password" minlength="8" required />
    <${Stay} />
  <//>
`;

const WAYS = { known: Known, new: New, coded: Coded };

const MACHINES = 5;

/** A ring of machines. Now and then one of them is gone, and the ring stays. */
const Emblem = () => html`
  <svg class="emblem" viewBox="-100 -100 200 200" aria-hidden="true">
    ${Array.from({ length: MACHINES }, (_, at) => html`<path d=${arc(((at + 0.04) * 2 * Math.PI) / MACHINES, ((at + 0.96) * 2 * Math.PI) / MACHINES, 92)} />`)}
  </svg>
`;

/** What a link that an admin has sent brings along. */
const invitation = () => new URLSearchParams(location.hash.split('?')[1]).get('invite') ?? '';

export function SignIn() {
  const [way, setWay] = useState(invitation() ? 'new' : 'known');
  const why = useStore(farewell);
  const refused = useStore(refusal);
  const Way = WAYS[way];
  const turn = (to) => html`<button type="button" class="link" onClick=${() => setWay(to)}>${say(`door.${to}`)}</button>`;
  return html`
    <main class="door">
      <header>
        <${Emblem} />
        <h1>Ringmaster</h1>
        <p>${say('door.word')}</p>
      </header>
      <section aria-label=${say(`door.${way}.title`)}>
        <h2>${say(`door.${way}.title`)}</h2>
        ${why && html`<p class="failure" role="status">${say(why)}</p>`}
        <${Failure} error=${refused} />
        <${Way} key=${way} />
        ${issuer.begin && html`<button type="button" class="quiet" onClick=${() => location.assign(issuer.begin)}>${say('issuer.enter', { host: issuer.host })}</button>`}
        <p class="ways">${Object.keys(WAYS).filter((other) => other !== way).map(turn)}</p>
      </section>
    </main>
  `;
}
