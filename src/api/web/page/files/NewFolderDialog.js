import { below } from '../base/format.js';
import { say } from '../base/words.js';
import { post } from '../calls/call.js';
import { Dialog } from '../parts/Dialog.js';
import { Field, Form } from '../parts/Form.js';
import { checkedName } from '../uploads/names.js';
import { html } from '../base/preact.js';

export const NewFolderDialog = ({ directory, owner, close }) => html`
  <${Dialog} title=${say('files.newFolder')} close=${close}>
    <${Form} label=${say('create')} cancel=${close} done=${close} work=${({ name }) => post('/mkdir', { path: below(directory, checkedName(name)), owner })}>
      <${Field} name="name" label=${say('name')} required autocomplete="off" maxlength="255" />
    <//>
  <//>
`;
