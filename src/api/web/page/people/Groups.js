/** Groups: those that the reader is in, or, for admins among the users, all. */
import { useAnswer } from '../base/poll.js';
import { say } from '../base/words.js';
import { get, post } from '../calls/call.js';
import { Confirm } from '../parts/Confirm.js';
import { Dialog, ask } from '../parts/Dialog.js';
import { Failure, Field, Form } from '../parts/Form.js';
import { attempt } from '../parts/Notes.js';
import { html } from '../base/preact.js';
import { GroupDialog } from './GroupDialog.js';

async function load(all, signal) {
  const groups = [];
  let cursor = null;
  do {
    const page = all ? await get('/admin/groups', { cursor, limit: 1000 }, { signal }) : await get('/groups', {}, { signal });
    groups.push(...page.groups);
    cursor = page.next_cursor;
  } while (cursor);
  return groups;
}

const AddDialog = ({ close }) => html`
  <${Dialog} title=${say('groups.add')} close=${close}>
    <${Form} label=${say('add')} cancel=${close} done=${() => close(true)} work=${({ name }) => post('/admin/groups', { name: name.trim() })}>
      <${Field} name="name" label=${say('name')} hint=${say('username.hint')} required autocomplete="off" autocapitalize="none" spellcheck="false" />
    <//>
  <//>
`;

export function Groups({ all = false }) {
  const { value: groups, error, again } = useAnswer((signal) => load(all, signal), [all]);
  // Most people are in none, and need not know of them.
  if (!all && !groups?.length) return null;
  const show = (group) => ask(GroupDialog, { group }).then(again);
  const remove = async ({ name }) => {
    const title = say('groups.removeOne', { name });
    const work = () => post('/admin/groups/remove', { name });
    if (await ask(Confirm, { title, question: say('groups.remove.ask'), label: say('groups.remove'), work })) again();
  };
  return html`
    <section class="group">
      <header>
        <h2>${say('groups')}</h2>
        ${all && html`<button type="button" class="link" onClick=${() => attempt(() => ask(AddDialog).then(again))}>${say('groups.add')}</button>`}
      </header>
      <${Failure} error=${error} />
      <ul class="rows">
        ${groups?.map((group) => html`
          <li key=${group.name}>
            <span class="what"><strong>${group.name}</strong></span>
            <button type="button" class="link" aria-label="${say('groups.members', { count: group.members })}, ${group.name}" onClick=${() => show(group)}>${say('groups.members', { count: group.members })}</button>
            ${all && html`<button type="button" class="link" aria-label=${say('groups.removeOne', { name: group.name })} onClick=${() => remove(group)}>${say('groups.remove')}</button>`}
          </li>
        `)}
        ${groups?.length === 0 && html`<li class="nothing">${say('groups.none')}</li>`}
      </ul>
    </section>
  `;
}
