/** A question whose answer cannot be taken back. */
import { say } from '../base/words.js';
import { html } from '../base/preact.js';
import { Dialog, ask } from './Dialog.js';
import { Form } from './Form.js';

export { ask };

export const Confirm = ({ title, question, label, work, close }) => html`
  <${Dialog} title=${title} close=${close}>
    <${Form} label=${label} danger cancel=${close} done=${() => close(true)} work=${work}><p>${question}</p><//>
  <//>
`;
