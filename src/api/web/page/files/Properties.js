/** What people say of an entry, by names of their own. */
import { useAnswer } from '../base/poll.js';
import { say } from '../base/words.js';
import { get, post } from '../calls/call.js';
import { Dialog, ask } from '../parts/Dialog.js';
import { Field, Form } from '../parts/Form.js';
import { Icon } from '../parts/Icon.js';
import { attempt } from '../parts/Notes.js';
import { html } from '../base/preact.js';
import { Section } from './Section.js';

export function Properties({ entry, writable }) {
  const { value, again } = useAnswer((signal) => get('/properties', { file_id: entry.file_id }, { signal }), [entry.file_id]);
  const change = (changes) => post('/properties', { file_id: entry.file_id, ...changes });
  const add = () => ask(PropertyDialog, { change }).then(again);
  const remove = (name) => attempt(() => change({ remove: [name] }).then(again));
  const known = value?.properties ?? [];
  if (!writable && known.length === 0) return null;
  return html`
    <${Section} title=${say('properties')} action=${writable && html`<button type="button" class="link" onClick=${add}>${say('add')}</button>`}>
      ${known.length > 0 && html`<dl class="facts">
        ${known.map(({ name, value: text }) => html`
          <div key=${name}>
            <dt>${name}</dt>
            <dd>${text} ${writable && html`<button type="button" class="plain" aria-label=${say('properties.remove', { name })} onClick=${() => remove(name)}><${Icon} name="close" size="14" /></button>`}</dd>
          </div>
        `)}
      </dl>`}
      ${value && known.length === 0 && html`<p class="nothing">${say('properties.none')}</p>`}
    <//>
  `;
}

const PropertyDialog = ({ change, close }) => html`
  <${Dialog} title=${say('properties.add')} close=${close}>
    <${Form} label=${say('add')} cancel=${close} done=${close} work=${({ name, value }) => change({ set: [{ name, value }] })}>
      <${Field} name="name" label=${say('name')} required maxlength="512" autocomplete="off" />
      <${Field} name="value" label=${say('properties.value')} autocomplete="off" />
    <//>
  <//>
`;
