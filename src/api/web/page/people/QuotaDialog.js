import { say } from '../base/words.js';
import { post } from '../calls/call.js';
import { Dialog } from '../parts/Dialog.js';
import { Field, Form } from '../parts/Form.js';
import { html } from '../base/preact.js';

const GB = 1_000_000_000;

/** How much a user may have: nothing for what the policy says, 0 for any number. */
export function QuotaDialog({ user, close }) {
  const number = (text, unit = 1) => (text === '' ? undefined : Math.round(Number(text) * unit));
  const save = ({ size, files }) => post('/admin/quota', { username: user.username, max_bytes: number(size, GB), max_files: number(files) });
  return html`
    <${Dialog} title=${say('users.quotaOf', { name: user.username })} close=${close}>
      <${Form} label=${say('save')} cancel=${close} done=${close} work=${save}>
        <p>${say('users.quota.hint')}</p>
        <${Field} name="size" type="number" min="0" step="any" label=${say('users.quota.size')} value=${user.max_bytes === null ? '' : user.max_bytes / GB} />
        <${Field} name="files" type="number" min="0" label=${say('users.quota.files')} value=${user.max_files ?? ''} />
      <//>
    <//>
  `;
}
