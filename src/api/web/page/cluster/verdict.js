/**
 * The one sentence: whether everything is whole, and what to do if not. The worst comes first; what needs nobody is said so.
 * `level` is `whole`, `mending` (it mends itself), `care` (somebody should do something soon) or `broken`.
 */
import { duration } from '../base/format.js';
import { say } from '../base/words.js';

const answer = (level, key, values = {}, advice) => ({
  level,
  headline: say(`verdict.${key}`, values),
  advice: advice ?? say(`verdict.${key}.do`, values),
});

/** The interface says why something cannot go on, and what to do about it. */
const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1) + '.';

export function verdict({ cluster, ring, replication, safeMode, health, stale, old }) {
  if (stale) return answer('care', 'stale');
  const found = ofDirectory(cluster) ?? (ring && replication && !old ? ofServers(ring, replication) ?? ofNodes(cluster) ?? whole(ring, health) : unknown());
  return safeMode?.on && found.level !== 'broken' ? answer('care', 'safeMode') : found;
}

const unknown = () => answer('care', 'unknown');

function ofDirectory({ leader_id: leader, nodes, directory_full: full }) {
  const voters = nodes.filter(({ role }) => role !== 'learner');
  const gone = voters.filter(({ reachable }) => !reachable).map(({ node_id: id }) => id);
  if (leader === null && gone.length * 2 >= voters.length) return answer('broken', 'noMajority', { ids: list(gone), gone: gone.length, count: voters.length });
  if (leader === null) return answer('mending', 'noLeader');
  if (full) return answer('broken', 'directoryFull');
  return null;
}

function ofServers({ servers }, replication) {
  const named = (state) => servers.filter((server) => server.state === state).map(({ server_id: id }) => id);
  const down = named('down');
  const lost = replication.by_copies[0] ?? 0;
  if (lost > 0 && down.length > 0) return answer('broken', 'lost', { count: lost, ids: list(down), servers: down.length });
  if (lost > 0) return answer('broken', 'damaged', { count: lost });
  const owed = replication.pending;
  const left = replication.seconds_left === null ? '' : say('verdict.left', { time: duration(replication.seconds_left) });
  const held = replication.held_up && sentence(replication.held_up);
  if (down.length > 0 && owed > 0) return answer(held ? 'care' : 'mending', 'down', { ids: list(down), servers: down.length, count: owed, left }, held);
  if (owed > 0) return answer(held ? 'care' : 'mending', 'owed', { count: owed, left }, held);
  if (down.length > 0) return answer('care', 'downWhole', { ids: list(down), servers: down.length });
  const refusing = servers.find(({ cannot_write: why }) => why);
  if (refusing) return answer('care', 'cannotWrite', { id: refusing.server_id, why: refusing.cannot_write });
  const full = servers.filter((server) => server.full).map(({ server_id: id }) => id);
  if (full.length > 0) return answer('care', 'full', { ids: list(full), servers: full.length });
  const drained = servers.find((server) => server.drained);
  if (drained) return answer('whole', 'drained', { id: drained.server_id });
  if (replication.to_move > 0) return answer(held ? 'care' : 'whole', 'moving', { count: replication.to_move, left }, held);
  const suspect = named('suspect');
  if (suspect.length > 0) return answer('mending', 'suspect', { ids: list(suspect), servers: suspect.length });
  return null;
}

function ofNodes({ nodes }) {
  const troubled = nodes.find(({ trouble }) => trouble);
  if (troubled) return answer('care', 'trouble', { id: troubled.node_id }, sentence(troubled.trouble));
  const gone = nodes.filter(({ reachable }) => !reachable).map(({ node_id: id }) => id);
  if (gone.length > 0) return answer('care', 'nodeGone', { ids: list(gone), gone: gone.length });
  const low = nodes.find(({ room }) => room !== 'ample');
  if (low) return answer('care', 'nodeLow', { id: low.node_id });
  return null;
}

function whole({ servers }, health) {
  if (servers.length === 0) return answer('care', 'noServers');
  if (!health || health.stale) return unknown();
  const actions = health.actions.map(sentence).join(' ');
  if (health.level !== 'healthy') return { level: 'care', headline: sentence(health.summary), advice: actions };
  const tolerated = { nodes: health.tolerated_node_failures, machines: health.tolerated_machine_failures };
  return answer('whole', 'whole', {}, `${say('verdict.whole.do', tolerated)} ${actions}`.trim());
}

function list(ids) {
  return new Intl.ListFormat(document.documentElement.lang || 'en').format(ids.map(String));
}
