import { say } from '../base/words.js';
import { post } from '../calls/call.js';
import { Dialog } from '../parts/Dialog.js';
import { Field, Form } from '../parts/Form.js';
import { html } from '../base/preact.js';

/** An account goes, its files stay with somebody. */
export const RemoveDialog = ({ user, close }) => html`
  <${Dialog} title=${say('users.removeOne', { name: user.username })} close=${close}>
    <${Form} danger label=${say('users.remove')} cancel=${close} done=${close}
      work=${({ heir }) => post('/admin/users/remove', { username: user.username, heir: heir.trim() || undefined })}>
      <p>${say('users.remove.ask', { name: user.username })}</p>
      <${Field} name="heir" label=${say('users.heir')} hint=${say('users.heir.hint')} autocomplete="off" autocapitalize="none" spellcheck="false" />
    <//>
  <//>
`;
