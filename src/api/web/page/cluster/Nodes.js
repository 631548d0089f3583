/** The directory nodes: who leads, who lags, and how much room their disks have. */
import { bytes, number, when } from '../base/format.js';
import { say } from '../base/words.js';
import { post } from '../calls/call.js';
import { attempt, tell } from '../parts/Notes.js';
import { html } from '../base/preact.js';
import { placeOfNode } from './hosts.js';
import { look } from './watch.js';

export function Nodes({ cluster, ring, admin }) {
  const { nodes, term, leader_id: leader } = cluster;
  const handOver = (id) =>
    attempt(async () => {
      await post('/admin/transfer', { node_id: id });
      tell(say('nodes.asked', { id }));
      await look();
    });
  return html`
    <section class="group nodes">
      <header><h2>${say('nodes')}</h2><small>${say('nodes.term', { term })}</small></header>
      <ul class="rows">
        ${nodes.map((node) => {
          const id = node.node_id;
          const kind = id === leader ? 'leads' : !node.reachable ? 'gone' : node.role === 'learner' ? 'learns' : 'follows';
          return html`
            <li key=${id} class=${kind}>
              <strong>${id}</strong>
              <span class="what">${say(`nodes.${kind}`)}${kind === 'gone' && node.last_seen ? ` (${when(node.last_seen)})` : ''} <small>${placeOfNode(ring, node.url)}</small>${node.trouble && html`<small>${node.trouble}</small>`}</span>
              ${node.reachable && html`<span class="how ${node.room}">${facts(node)}</span>`}
              ${admin && kind === 'follows' && node.role === 'follower' && html`<button type="button" class="link" onClick=${() => handOver(id)}>${say('nodes.handOver')}</button>`}
            </li>
          `;
        })}
      </ul>
    </section>
  `;
}

function facts({ lag, disk_free: free, sync_ms: sync }) {
  return [
    lag > 0 && say('nodes.lag', { count: lag }),
    free !== null && say('nodes.free', { size: bytes(free) }),
    sync > 20 && say('nodes.sync', { ms: number(sync) }),
  ].filter(Boolean).join(' · ');
}
