/** Access keys: what one gives to programs instead of a password. */
import { moment, until, when } from '../base/format.js';
import { useAnswer } from '../base/poll.js';
import { say } from '../base/words.js';
import { call, get, post } from '../calls/call.js';
import { publicUrl } from '../calls/nodes.js';
import { Dialog, ask } from '../parts/Dialog.js';
import { Failure, Field, Form } from '../parts/Form.js';
import { attempt } from '../parts/Notes.js';
import { html } from '../base/preact.js';

/** `/keys` lists an upload link as a key with write permission; `/links` tells them apart. */
async function load(signal) {
  const [{ keys }, { links }] = await Promise.all([get('/keys', {}, { signal }), get('/links', {}, { signal })]);
  const uploads = new Set(links.filter(({ kind }) => kind === 'upload').map((link) => link.access_key));
  return { keys: keys.map((key) => (uploads.has(key.access_key) ? { ...key, permission: 'upload' } : key)) };
}

export function Keys() {
  const { value, error, again } = useAnswer(load, []);
  const make = async () => {
    const made = await ask(KeyDialog);
    if (!made) return;
    again();
    // The secret is shown only once, so a failure here must not hide it.
    const endpoints = await get('/endpoints', {}, { patience: 0 }).catch(() => null);
    await ask(MadeDialog, { made, endpoints });
  };
  const revoke = (key) => attempt(() => call('DELETE', `/keys/${key}`).then(again));
  return html`
    <section class="group">
      <header><h2>${say('keys')}</h2><button type="button" class="link" onClick=${make}>${say('keys.make')}</button></header>
      <${Failure} error=${error} />
      <ul class="rows">
        ${value?.keys.map((key) => html`
          <li key=${key.access_key}>
            <span class="what"><strong>${key.name}</strong> <small>${[say(`keys.${key.permission}`, { place: placeOf(key) }), ...termsOf(key)].join(', ')}</small></span>
            <span>${key.seen_at ? say('keys.seen', { time: when(key.seen_at) }) : say('keys.unused')}</span>
            <button type="button" class="link" aria-label=${say('keys.revokeOne', { name: key.name })} onClick=${() => revoke(key.access_key)}>${say('keys.revoke')}</button>
          </li>
        `)}
        ${value?.keys.length === 0 && html`<li class="nothing">${say('keys.none')}</li>`}
      </ul>
      <p class="fine"><a href="#/api">${say('api.link.programs')}</a></p>
    </section>
  `;
}

/** A key may outlive the folder that it is for. */
const placeOf = ({ file_id: id, path }) => (id === null ? '/' : (path ?? say('keys.gone')));

const expiryOf = (at) => (at ? say(until(at) > 0 ? 'keys.expires' : 'keys.expired', { time: moment(at) }) : say('keys.forever'));

/** The restrictions of a key or link. */
const termsOf = ({ manage, password, downloads, downloaded, expires_at: ends }) =>
  [manage && say('keys.manages'), password && say('link.locked'), downloads && say('link.left', { used: downloaded, most: downloads }), expiryOf(ends)].filter(Boolean);

const KeyDialog = ({ close }) => {
  const work = ({ name, path, permission, manage, days }) =>
    post('/keys', { name, path: path || undefined, permission, manage: manage === 'on', expires_at: days ? new Date(Date.now() + days * 86_400_000).toISOString() : undefined });
  return html`
    <${Dialog} title=${say('keys.make')} close=${close}>
      <${Form} label=${say('create')} cancel=${close} done=${close} work=${work}>
        <${Field} name="name" label=${say('keys.name')} hint=${say('keys.name.hint')} maxlength="64" required />
        <${Field} name="path" label=${say('keys.path')} hint=${say('keys.path.hint')} placeholder="/" />
        <div class="side-by-side">
          <label class="field"><span>${say('keys.may')}</span><select name="permission"><option value="write">${say('keys.may.write')}</option><option value="read">${say('keys.may.read')}</option></select></label>
          <${Field} name="days" type="number" min="1" max="36500" label=${say('keys.days')} hint=${say('keys.days.hint')} />
        </div>
        <label class="switch"><input type="checkbox" name="manage" /> <span>${say('keys.manage')}</span></label>
      <//>
    <//>
  `;
};

const valuesOf = (made, endpoints) => [
  ['keys.access', made.access_key],
  ['keys.secret', made.secret_key],
  ...(endpoints?.s3_url ? [['keys.s3', endpoints.s3_url], ['keys.region', endpoints.s3_region]] : []),
  ['keys.webdav', `${publicUrl()}/dav/`],
];

const MadeDialog = ({ made, endpoints, close }) => html`
  <${Dialog} title=${say('keys.made')} close=${close}>
    <p>${made.expires_at ? say('keys.made.until', { time: moment(made.expires_at) }) : say('keys.made.hint')}</p>
    ${valuesOf(made, endpoints).map(([label, text]) => html`
      <${Field} key=${label} name=${label} label=${say(label)} class="secret" readonly value=${text} onFocus=${(event) => event.target.select()} />
    `)}
    <footer><button type="button" class="main" onClick=${() => close()}>${say('done')}</button></footer>
  <//>
`;
