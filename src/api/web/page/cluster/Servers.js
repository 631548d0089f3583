/** The file servers in numbers, and what an admin does with them. */
import { bytes, duration, number, when } from '../base/format.js';
import { say } from '../base/words.js';
import { post } from '../calls/call.js';
import { Confirm, ask } from '../parts/Confirm.js';
import { Failure } from '../parts/Form.js';
import { Icon } from '../parts/Icon.js';
import { openMenu } from '../parts/Menu.js';
import { attempt, tell } from '../parts/Notes.js';
import { html } from '../base/preact.js';
import { addressOf, diskOf, disksByMachine, machineOf } from './hosts.js';
import { seats, stateOf } from './RingView.js';
import { look } from './watch.js';

function actions(server) {
  const id = server.server_id;
  const order = (path, body, words) => () =>
    attempt(async () => {
      await post(path, body);
      tell(say(words, { id }));
      await look();
    });
  const forget = async () => {
    const sure = await ask(Confirm, {
      title: say('servers.remove'), question: say('servers.remove.ask', { id }), label: say('servers.remove'),
      work: () => post('/admin/remove', { server_id: id }),
    });
    if (sure) attempt(look);
  };
  const items = [];
  if (server.state === 'up') items.push({ label: say('servers.scrub'), icon: 'check', run: order('/admin/scrub', { server_id: id }, 'servers.scrubs') });
  if (server.awaited_ms) items.push({ label: say('servers.waitless'), icon: 'close', run: order('/admin/restart', { server_id: id, within_ms: 0 }, 'servers.waitsless') });
  else if (!server.drained) items.push({ label: say('servers.restart'), icon: 'restore', run: order('/admin/restart', { server_id: id }, 'servers.restarts') });
  if (server.leaving) items.push({ label: say('servers.keep'), icon: 'restore', run: order('/admin/drain', { server_id: id, cancel: true }, 'servers.keeps') });
  else items.push({ label: say('servers.drain'), icon: 'move', run: order('/admin/drain', { server_id: id }, 'servers.drains') });
  if (server.drained || server.state === 'down') items.push(null, { label: say('servers.remove'), icon: 'close', danger: true, run: forget });
  return items;
}

export function Servers({ ring, admin, chosen, choose }) {
  const hasZones = ring.servers.some(({ zone }) => zone);
  const machines = disksByMachine(ring);
  const row = (server) => html`<${Server} key=${server.server_id} ...${{ ring, server, hasZones, admin, choose, isDisk: machines !== null, isChosen: chosen === server.server_id }} />`;
  const group = ({ name, disks }) => html`
    <tbody key=${name}>
      <tr class="host"><th scope="rowgroup" colspan=${8 + Number(hasZones) + Number(Boolean(admin))}>${name} <small>${say('servers.disks', { count: disks.length })}</small></th></tr>
      ${disks.map(row)}
    </tbody>
  `;
  return html`
    <section class="group servers">
      <header><h2>${say('servers')}</h2><small>${say('servers.copies', { count: ring.copies })}</small></header>
      ${ring.warnings?.map((warning) => html`<${Failure} key=${warning} error=${new Error(warning)} />`)}
      <div class="scrolls" tabindex="0" role="region" aria-label=${say('servers')}>
        <table>
          <thead><tr>
            <th>${say('servers.server')}</th><th>${machines ? say('servers.disk') : say('servers.machine')}</th><th>${say('servers.state')}</th>${hasZones && html`<th>${say('servers.zone')}</th>`}
            <th class="count">${say('servers.files')}</th><th class="count">${say('servers.backups')}</th><th class="count">${say('servers.stored')}</th><th class="count">${say('servers.room')}</th>
            <th>${say('servers.backedBy')}</th>${admin && html`<th><span class="unseen">${say('more')}</span></th>`}
          </tr></thead>
          ${machines ? machines.map(group) : html`<tbody>${seats(ring).map(row)}</tbody>`}
        </table>
      </div>
    </section>
  `;
}

function Server({ ring, server, hasZones, admin, isDisk, isChosen, choose }) {
  const { server_id: id, state, successor, checking, moving } = server;
  const word = stateOf(server);
  const { free } = diskOf(ring, server);
  const more = [
    server.down_since && say('servers.since', { time: when(server.down_since) }),
    server.awaited_ms && say(state === 'down' ? 'servers.awaited' : 'servers.maintained', { time: duration(server.awaited_ms / 1000) }),
    moving > 0 && say('servers.moving', { count: moving }),
    server.stale > 0 && say('servers.stale', { count: server.stale }),
    server.drained && say('servers.drained'),
    server.full && say('servers.full'),
    server.cannot_write && say('servers.refuses', { why: server.cannot_write }),
    checking && say('servers.checked', { copies: checking.copies, of: checking.of }),
    server.held_up,
  ].filter(Boolean);
  return html`
    <tr class=${isChosen ? 'chosen' : ''} onClick=${() => choose(isChosen ? null : id)}>
      <th scope="row">${id}</th>
      <td class="machine">${isDisk ? ring.paths?.[id] ?? '–' : machineOf(ring, server)}${admin && html`<small>${addressOf(server.url)}</small>`}</td>
      <td><span class="state ${word}">${say(`state.${word}`)}</span>${more.length > 0 && html`<small>${more.join(' · ')}</small>`}</td>
      ${hasZones && html`<td>${server.zone}</td>`}
      <td class="count">${number(server.primaries)}</td>
      <td class="count">${number(server.backups)}</td>
      <td class="count">${bytes(server.bytes)}</td>
      <td class="count">${free === null ? '–' : say('servers.used', { free: bytes(free), total: bytes(server.capacity) })}</td>
      <td>${successor !== null && state !== 'down' && ring.copies > 1 ? say('servers.by', { id: successor }) : '–'}</td>
      ${admin && html`<td class="more"><button type="button" class="plain" aria-haspopup="menu" aria-label=${say('servers.more', { id })} onClick=${(event) => openMenu(event, actions(server))}><${Icon} name="more" /></button></td>`}
    </tr>
  `;
}
