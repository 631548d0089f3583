/** Who is in a group, for who manages it to change. */
import { useAnswer } from '../base/poll.js';
import { useStore } from '../base/store.js';
import { say } from '../base/words.js';
import { get, post } from '../calls/call.js';
import { session } from '../calls/session.js';
import { Dialog } from '../parts/Dialog.js';
import { Failure, Field, Form } from '../parts/Form.js';
import { attempt } from '../parts/Notes.js';
import { html, useState } from '../base/preact.js';

export function GroupDialog({ group, close }) {
  const { value, error, again } = useAnswer((signal) => get('/groups/members', { group: group.name }, { signal }), [group.name]);
  const own = useStore(session, (known) => known?.username);
  // A field that is empty again after each name.
  const [turn, setTurn] = useState(0);
  const set = (username, manager) => post('/groups/members', { group: group.name, username, manager });
  const done = () => {
    setTurn(turn + 1);
    again();
  };
  const change = ({ username }, as) =>
    attempt(async () => {
      if (as !== 'none') await set(username, as === 'manager');
      else await post('/groups/members/remove', { group: group.name, username });
      // Who has left sees no more of it.
      if (as === 'none' && username === own) close();
      else again();
    });
  return html`
    <${Dialog} title=${group.name} close=${close} kind="sharing">
      ${group.manager && html`
        <${Form} key=${turn} label=${say('add')} done=${done} work=${({ username }) => set(username.trim(), false).then(() => true)}>
          <${Field} name="username" label=${say('groups.who')} required autocomplete="off" autocapitalize="none" spellcheck="false" />
        <//>
      `}
      <${Failure} error=${error} />
      <ul class="access" aria-label=${say('groups.membersOf', { name: group.name })}>
        ${value?.members.map((member) => html`
          <li key=${member.username}>
            <span class="who">${member.username}${member.by_issuer && html`<small> ${say('groups.byIssuer')}</small>`}</span>
            ${group.manager
              ? html`<select aria-label=${say('groups.as', { name: member.username })} value=${member.manager ? 'manager' : 'member'} onChange=${(event) => change(member, event.target.value)}>
                  <option value="member">${say('groups.member')}</option><option value="manager">${say('groups.manager')}</option><option value="none">${say('groups.out')}</option>
                </select>`
              : member.username === own
                ? html`<button type="button" class="link" onClick=${() => change(member, 'none')}>${say('groups.leave')}</button>`
                : html`<span class="what">${say(member.manager ? 'groups.manager' : 'groups.member')}</span>`}
          </li>
        `)}
        ${value?.members.length === 0 && html`<li class="nothing">${say('groups.nobody')}</li>`}
      </ul>
    <//>
  `;
}
