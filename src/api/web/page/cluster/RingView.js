/**
 * The ring, drawn as one. Each file server is an arc, filled as far as its disk is; the arrow behind it leads to the one that
 * has the second copies of its files. The directory nodes stand in the middle, the one that leads with its hat on.
 */
import { bytes, number } from '../base/format.js';
import { say } from '../base/words.js';
import { arc } from '../parts/RingMark.js';
import { html } from '../base/preact.js';
import { diskOf, machineOf } from './hosts.js';

const TURN = 2 * Math.PI;
const RADIUS = 132;
const NODES = 34;
/** With more servers than that there is room for their numbers alone. */
const MOST_WORDS = 12;
/** Characters of a machine name that fit beside the ring. */
const LONGEST_NAME = 15;

const at = (angle, radius) => [radius * Math.sin(angle), -radius * Math.cos(angle)];
const point = (angle, radius) => at(angle, radius).map((value) => value.toFixed(1)).join(' ');

/** All servers in the order of the ring; those that are out of it stand where their numbers say. */
export function seats({ order, servers }) {
  const byId = new Map(servers.map((server) => [server.server_id, server]));
  const ids = order.filter((id) => byId.has(id));
  for (const { server_id: id } of servers) {
    if (ids.includes(id)) continue;
    const next = ids.findIndex((other) => other > id);
    ids.splice(next < 0 ? ids.length : next, 0, id);
  }
  return ids.map((id) => byId.get(id));
}

export const stateOf = (server) => (server.state === 'up' && server.leaving ? 'draining' : server.state);

export function RingView({ cluster, ring, flows, old, chosen, choose }) {
  const servers = seats(ring);
  const step = TURN / Math.max(1, servers.length);
  const gap = Math.min(0.16, step / 3);
  const angles = new Map(servers.map((server, index) => [server.server_id, index * step + step / 2]));
  return html`
    <figure class=${old ? 'ring old' : 'ring'}>
      <svg viewBox="-260 -200 520 404" role="img" aria-label=${say('ring.drawn', { count: servers.length })}>
        ${flows.map(({ from, to }) => angles.has(from) && angles.has(to) && html`<${Flow} key=${`${from}-${to}`} from=${angles.get(from)} to=${angles.get(to)} />`)}
        ${servers.map((server, index) => html`
          <${Server} key=${server.server_id} ...${{ ring, server, choose, isChosen: chosen === server.server_id, isWordy: servers.length <= MOST_WORDS }}
            from=${index * step + gap / 2} to=${(index + 1) * step - gap / 2} />
        `)}
        ${servers.length > 1 && ring.copies > 1 && servers.map((server, index) => server.successor !== null && html`<${Arrow} key=${server.server_id} angle=${(index + 1) * step} />`)}
        <${Directory} cluster=${cluster} />
      </svg>
      <figcaption>${say('ring.caption')}</figcaption>
    </figure>
  `;
}

function Server({ ring, server, from, to, isChosen, isWordy, choose }) {
  const { server_id: id, bytes: size } = server;
  const middle = (from + to) / 2;
  const [x, y] = at(middle, RADIUS + 34);
  const side = Math.abs(x) < 30 ? 'middle' : x > 0 ? 'start' : 'end';
  const { free, stored, used } = diskOf(ring, server);
  const machine = machineOf(ring, server);
  // The higher a label is, the more it grows upwards, so that its last line clears the arc.
  const top = isWordy ? y - 10 - 14 * Math.cos(middle) : y;
  const status = server.state !== 'up' || server.leaving ? say(`state.${stateOf(server)}`) : free === null ? '' : say('nodes.free', { size: bytes(free) });
  const turn = () => choose(isChosen ? null : id);
  return html`
    <g class="server ${stateOf(server)} ${isChosen ? 'chosen' : ''} ${server.full || server.cannot_write ? 'full' : ''}" onClick=${turn}>
      <path class="track" d=${arc(from, to, RADIUS)} />
      ${used > 0.002 && html`<path class="other" d=${arc(from, from + (to - from) * used, RADIUS)} />`}
      ${stored > 0.002 && html`<path class="fill" d=${arc(from, from + (to - from) * stored, RADIUS)} />`}
      <text class="number" x=${x} y=${top} text-anchor=${side}>${id}</text>
      ${isWordy && html`
        <text class="word" x=${x} y=${top + 15} text-anchor=${side}>${machine.length > LONGEST_NAME ? `${machine.slice(0, LONGEST_NAME - 1)}…` : machine}</text>
        <text class="word" x=${x} y=${top + 29} text-anchor=${side}>${status}</text>
      `}
      <title>${say('ring.server', { id, machine, files: number(server.primaries + server.backups), used: bytes(size) })}</title>
    </g>
  `;
}

/** In the gap behind a server: towards the one that backs it up. */
function Arrow({ angle }) {
  const [x, y] = at(angle, RADIUS);
  return html`<path class="arrow" d="M-2.5 -4L2.5 0L-2.5 4" transform="translate(${x.toFixed(1)} ${y.toFixed(1)}) rotate(${((angle * 360) / TURN).toFixed(1)})" />`;
}

const Flow = ({ from, to }) => html`
  <path class="flow" d="M${point(from, RADIUS - 16)}Q${point((from + to) / 2, Math.abs(Math.cos((from - to) / 2)) * 60)} ${point(to, RADIUS - 16)}" />
`;

function Directory({ cluster }) {
  const { nodes, leader_id: leader } = cluster;
  const step = TURN / nodes.length;
  return nodes.map((node, index) => {
    const [x, y] = nodes.length === 1 ? [0, 0] : at(index * step, NODES);
    const kind = node.node_id === leader ? 'leads' : node.reachable ? '' : 'gone';
    return html`
      <g key=${node.node_id} class="node ${kind}" transform="translate(${x.toFixed(1)} ${y.toFixed(1)})">
        <circle r="13" />
        ${kind === 'leads' && html`<path class="hat" transform="rotate(-9)" d="M-13 -13.5h26M-7.5 -14.5l-1.2 -15h17.4l-1.2 15z" /><path class="band" transform="rotate(-9)" d="M-7.8 -18h15.6" />`}
        <text y="4.5" text-anchor="middle">${node.node_id}</text>
        <title>${say(kind === 'leads' ? 'node.leads' : kind === 'gone' ? 'node.gone' : 'node.follows', { id: node.node_id })}</title>
      </g>
    `;
  });
}
