/** All accounts, for admins: what each has, and who may still come in. */
import { bytes, number } from '../base/format.js';
import { useAnswer } from '../base/poll.js';
import { useStore } from '../base/store.js';
import { say } from '../base/words.js';
import { get, post } from '../calls/call.js';
import { session } from '../calls/session.js';
import { Confirm } from '../parts/Confirm.js';
import { Dialog, ask } from '../parts/Dialog.js';
import { Failure, Field, Form } from '../parts/Form.js';
import { Icon } from '../parts/Icon.js';
import { openMenu } from '../parts/Menu.js';
import { attempt } from '../parts/Notes.js';
import { html } from '../base/preact.js';
import { Groups } from './Groups.js';
import { Invites } from './Invites.js';
import { QuotaDialog } from './QuotaDialog.js';
import { RemoveDialog } from './RemoveDialog.js';
import { Secret } from './Secret.js';

async function load(signal) {
  const users = [];
  let cursor = null;
  do {
    const page = await get('/admin/users', { cursor, limit: 1000 }, { signal });
    users.push(...page.users);
    cursor = page.next_cursor;
  } while (cursor);
  return users;
}

const showCode = ({ username, code }) => ask(Secret, { title: say('users.code', { name: username }), text: code, hint: say('users.code.hint', { name: username }) });

const AddDialog = ({ close }) => html`
  <${Dialog} title=${say('users.add')} close=${close}>
    <${Form} label=${say('add')} cancel=${close} done=${close} work=${({ username }) => post('/admin/users', { username: username.trim() })}>
      <${Field} name="username" label=${say('username')} hint=${say('username.hint')} required autocomplete="off" autocapitalize="none" spellcheck="false" />
    <//>
  <//>
`;

export function Users() {
  const { value: users, error, again } = useAnswer(load, []);
  const own = useStore(session, (known) => known?.username);
  const add = async () => {
    const made = await ask(AddDialog);
    again();
    if (made?.code) await showCode(made);
  };
  return html`
    <section class="group">
      <header><h1 class="title">${say('cluster.users')}</h1><button type="button" class="quiet" onClick=${add}>${say('users.add')}</button></header>
      <${Failure} error=${error} />
      <ul class="rows users">${users?.map((user) => html`<${User} key=${user.user_id} ...${{ user, again, isOwn: user.username === own }} />`)}</ul>
    </section>
    <${Groups} all />
    <${Invites} />
  `;
}

function things(user, again) {
  const { username, disabled, admin } = user;
  const set = (values) => () => attempt(() => post('/admin/users/set', { username, ...values }).then(again));
  const reset = async () => {
    const title = say('users.reset');
    const made = await ask(Confirm, { title, question: say('users.reset.ask', { name: username }), label: title, work: async () => showCode(await post('/admin/users/reset', { username })) });
    if (made) again();
  };
  return [
    { label: say('users.quota'), icon: 'pack', run: () => ask(QuotaDialog, { user }).then(again) },
    { label: say('users.reset'), icon: 'restore', run: reset },
    { label: say(admin ? 'users.demote' : 'users.promote'), icon: 'people', run: set({ admin: !admin }) },
    { label: say(disabled ? 'users.enable' : 'users.disable'), icon: disabled ? 'check' : 'lock', run: set({ disabled: !disabled }) },
    null,
    { label: say('users.remove'), icon: 'close', danger: true, run: () => ask(RemoveDialog, { user }).then(again) },
  ];
}

function User({ user, again, isOwn }) {
  const { username, usage, disabled, admin, heir } = user;
  const marks = [admin && say('admin'), disabled && say('users.disabled'), heir && say('users.going', { name: heir })].filter(Boolean);
  const items = isOwn ? things(user, again).slice(0, 1) : things(user, again);
  return html`
    <li class=${disabled ? 'off' : ''}>
      <span class="what"><strong>${username}</strong> <small>${marks.join(' · ')}</small></span>
      <span class="how">${say('files.files', { count: usage.files })} · ${bytes(usage.bytes)}${usage.max_bytes > 0 ? ` / ${bytes(usage.max_bytes)}` : ''}${usage.max_files > 0 ? ` · ≤ ${number(usage.max_files)}` : ''}</span>
      <button type="button" class="plain" aria-haspopup="menu" aria-label=${say('files.more', { name: username })} onClick=${(event) => openMenu(event, items)}><${Icon} name="more" /></button>
    </li>
  `;
}
