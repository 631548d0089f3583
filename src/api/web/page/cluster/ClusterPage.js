/** The cluster: first of all whether everything is whole, then the ring, then the numbers. */
import { usePoll } from '../base/poll.js';
import { route } from '../base/route.js';
import { useStore } from '../base/store.js';
import { say } from '../base/words.js';
import { session } from '../calls/session.js';
import { Words } from '../parts/Form.js';
import { Audit } from '../people/Audit.js';
import { Policy } from '../people/Policy.js';
import { Users } from '../people/Users.js';
import { html, useState } from '../base/preact.js';
import { Events } from './Events.js';
import { Nodes } from './Nodes.js';
import { Repairs } from './Repairs.js';
import { RingView } from './RingView.js';
import { SafeMode } from './SafeMode.js';
import { Servers } from './Servers.js';
import { verdict } from './verdict.js';
import { look, seen } from './watch.js';

const EVERY_MS = 2_000;

const PARTS = { users: Users, policy: Policy, audit: Audit };

export function ClusterPage() {
  const { rest } = useStore(route);
  const admin = useStore(session, (known) => known?.admin);
  const Part = (admin && PARTS[rest[0]]) || State;
  const part = Part === State ? '' : rest[0];
  const link = (name) => html`<a href="#/cluster/${name}" aria-current=${part === name ? 'page' : null}>${say(`cluster.${name || 'state'}`)}</a>`;
  return html`
    <section class="place">
      ${admin && html`<nav class="parts" aria-label=${say('cluster')}>${link('')}${link('users')}${link('policy')}${link('audit')}</nav>`}
      <${Part} admin=${admin} />
    </section>
  `;
}

function State({ admin }) {
  const known = useStore(seen);
  const [chosen, choose] = useState(null);
  usePoll(look, EVERY_MS);
  if (!known) return html`<div class="cluster-waits" aria-busy="true"></div>`;
  const { level, headline, advice } = verdict(known);
  return html`
    <header class="verdict ${level}">
      <h1 aria-live="polite">${headline}</h1>
      <p>${advice && html`<${Words} text=${advice} />`}</p>
    </header>
    ${known.ring && html`
      <div class="cluster">
        <${RingView} ...${known} chosen=${chosen} choose=${choose} />
        <div class="beside">
          <${SafeMode} state=${known.safeMode} admin=${admin} />
          <${Repairs} data=${known.health?.data} replication=${known.replication} ring=${known.ring} admin=${admin} />
          <${Nodes} cluster=${known.cluster} ring=${known.ring} admin=${admin} />
          <${Events} />
        </div>
        <${Servers} ring=${known.ring} admin=${admin} chosen=${chosen} choose=${choose} />
      </div>
    `}
  `;
}
