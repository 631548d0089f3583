/** The state of the cluster as it was asked for last, and what has changed from one time to the next. */
import { store } from '../base/store.js';
import { get } from '../calls/call.js';
import { learn } from '../calls/nodes.js';

/** `{cluster, ring, replication, safeMode, health, stale, flows, at}`. Without a leader `ring` and `replication` are what they were, and `old` says so. */
export const seen = store(null);
/** What has happened while this page was open, the newest first: `{at, kind, level, ...values}`. */
export const events = store([]);

const MOST = 200;
/** A status whose refresh takes longer is shown as out of date. */
const STALE_MS = 4_000;
/** For how long a server that has just got copies is drawn as one that gets some. */
const FLOW_MS = 5_000;

export async function look(signal) {
  const late = setTimeout(() => seen.set((known) => known && { ...known, stale: true }), STALE_MS);
  let cluster;
  try {
    cluster = await get('/cluster', {}, { signal });
  } catch (error) {
    if (!signal?.aborted) seen.set((known) => known && { ...known, stale: true });
    throw error;
  } finally {
    clearTimeout(late);
  }
  learn(cluster);
  // These calls need a leader, and the page does not wait for one.
  const once = { signal, patience: 0 };
  const [ring, replication, safeMode, health] = await Promise.allSettled(['/ring', '/replication', '/safe-mode', '/health'].map((path) => get(path, {}, once)));
  if (signal?.aborted) return;
  const before = seen.get();
  const old = ring.status === 'rejected' || replication.status === 'rejected';
  const now = {
    cluster,
    ring: ring.value ?? before?.ring ?? null,
    replication: replication.value ?? before?.replication ?? null,
    safeMode: safeMode.value ?? before?.safeMode ?? null,
    health: health.value ?? null,
    old,
    at: Date.now(),
  };
  now.flows = flows(before, now);
  if (before) record(changes(before, now));
  seen.set(now);
}

function record(found) {
  if (found.length > 0) events.set((known) => [...found.reverse(), ...known].slice(0, MOST));
}

const byId = (list, id) => new Map((list ?? []).map((one) => [one[id], one]));

/** What differs between two looks. */
export function changes(before, now) {
  const found = [];
  const tell = (kind, level, values) => found.push({ at: now.at, kind, level, ...values });
  const nodes = byId(before.cluster.nodes, 'node_id');
  for (const node of now.cluster.nodes) {
    const known = nodes.get(node.node_id);
    if (!known) tell('node.new', 'good', { id: node.node_id });
    else if (known.reachable !== node.reachable) tell(node.reachable ? 'node.back' : 'node.gone', node.reachable ? 'good' : 'bad', { id: node.node_id });
  }
  const [leader, last] = [now.cluster.leader_id, before.cluster.leader_id];
  if (leader !== last && leader !== null) tell('leader.new', 'plain', { id: leader, term: now.cluster.term });
  if (leader === null && last !== null) tell('leader.none', 'bad', {});

  const servers = byId(before.ring?.servers, 'server_id');
  for (const server of now.ring?.servers ?? []) {
    const known = servers.get(server.server_id);
    if (!known) {
      if (before.ring) tell('server.new', 'good', { id: server.server_id });
    } else if (known.state !== server.state) tell(`server.${server.state}`, LEVELS[server.state], { id: server.server_id });
    else if (!known.drained && server.drained) tell('server.drained', 'good', { id: server.server_id });
  }
  const owed = ({ replication }) => replication && replication.pending + replication.to_move;
  if (owed(before) > 0 && owed(now) === 0) tell('whole', 'good', {});
  if (owed(before) === 0 && owed(now) > 0) tell('owed', 'plain', { count: owed(now) });
  return found;
}

const LEVELS = { up: 'good', suspect: 'plain', down: 'bad', draining: 'plain' };

/**
 * Copies on their way: from the place of the server whose copies are made elsewhere to those that have just got some. Which
 * copy goes where no call tells; that a server has more than before, while copies are owed, does.
 */
function flows(before, now) {
  if (!now.replication || now.replication.pending + now.replication.to_move === 0) return [];
  const fresh = new Map((before?.flows ?? []).filter(({ until }) => until > now.at).map((flow) => [`${flow.from}-${flow.to}`, flow]));
  const leaving = (now.ring?.servers ?? []).filter(({ moving }) => moving > 0);
  const had = byId(before?.ring?.servers, 'server_id');
  for (const { server_id: to, primaries, backups, state } of now.ring?.servers ?? []) {
    const known = had.get(to);
    if (state !== 'up' || !known || primaries + backups <= known.primaries + known.backups) continue;
    for (const { server_id: from } of leaving.filter((server) => server.server_id !== to)) fresh.set(`${from}-${to}`, { from, to, until: now.at + FLOW_MS });
  }
  return [...fresh.values()];
}
