/**
 * The cluster's health as a headline and advice. The headline names the worst problem. `level` is `whole` (healthy), `mending`
 * (repairs itself), `care` (an admin should act soon) or `broken`.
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
  const found = ofDirectory(cluster) ?? (ring && replication && !old ? withLeader(cluster, ring, replication, health) : unknown());
  return safeMode?.on && found.level !== 'broken' ? answer('care', 'safeMode') : found;
}

const unknown = () => answer('care', 'unknown');

function withLeader(cluster, ring, replication, health) {
  const [servers, nodes] = [ofServers(ring, replication, health?.data), ofNodes(cluster)];
  const [worst, other] = servers && servers.level !== 'whole' ? [servers, nodes] : [nodes, null];
  if (!worst) return (health?.level === 'healthy' && servers) || whole(ring, health);
  const risks = worst.level === 'broken' ? [] : risksOf(cluster, ring, health);
  const level = worst.level === 'mending' && (other || risks.some((key) => key !== 'risk.none')) ? 'care' : worst.level;
  return { level, headline: worst.headline, advice: [other?.headline, ...risks.map((key) => say(key)), worst.advice].filter(Boolean).join(' ') };
}

/** After a failure: what the next one would do, as keys of `words`. */
function risksOf({ nodes }, { servers }, health) {
  const hasLostNode = nodes.some(({ reachable, trouble }) => !reachable || trouble);
  const hasLostServer = servers.some(({ state }) => state === 'down' || state === 'suspect');
  if (!health || health.stale || !(hasLostNode || hasLostServer)) return [];
  const [spareNodes, spareMachines] = [health.tolerated_node_failures, health.tolerated_machine_failures];
  if (spareNodes > 0 && spareMachines > 0) return ['risk.none'];
  return [spareNodes === 0 && hasLostNode && 'risk.nodes', spareMachines === 0 && 'risk.machines'].filter(Boolean);
}

function ofDirectory({ leader_id: leader, nodes, directory_full: full }) {
  const voters = nodes.filter(({ role }) => role !== 'learner');
  const gone = voters.filter(({ reachable }) => !reachable).map(({ node_id: id }) => id);
  if (leader === null && gone.length * 2 >= voters.length) return answer('broken', 'noMajority', { ids: list(gone), gone: gone.length, count: voters.length });
  if (leader === null) return answer('mending', 'noLeader');
  if (full) return answer('broken', 'directoryFull');
  return null;
}

function ofServers({ servers, copies }, replication, data) {
  const named = (state) => servers.filter((server) => server.state === state).map(({ server_id: id }) => id);
  const down = named('down');
  const lost = replication.by_copies[0] ?? 0;
  if (lost > 0 && down.length > 0) return answer('broken', 'lost', { count: lost, ids: list(down), servers: down.length });
  if (lost > 0 && replication.to_verify > 0) return answer('broken', 'unverified', { count: lost });
  if (lost > 0) return answer('broken', 'damaged', { count: lost });
  // Until the node has counted the copies, the servers that are down are the only evidence.
  const absent = servers.filter(({ state, primaries, backups }) => state === 'down' && primaries + backups > 0).map(({ server_id: id }) => id);
  if ((data?.measuring ?? true) && absent.length >= copies) return answer('broken', 'unsure', { ids: list(absent), servers: absent.length });
  const owed = data?.endangered_files || replication.pending;
  if (data?.measuring && owed === 0) return answer('care', 'measuring');
  const left = replication.seconds_left === null ? '' : say('verdict.left', { time: duration(replication.seconds_left) });
  const held = replication.held_up && sentence(replication.held_up);
  if (down.length > 0 && owed > 0) return answer(held ? 'care' : 'mending', 'down', { ids: list(down), servers: down.length, count: owed, left }, held);
  if (owed > 0) return answer(held ? 'care' : 'mending', 'owed', { count: owed, left }, held);
  if (down.length > 0) return answer('care', 'downWhole', { ids: list(down), servers: down.length });
  const refusing = servers.find(({ cannot_write: why }) => why);
  if (refusing) return answer('care', 'cannotWrite', { id: refusing.server_id, why: refusing.cannot_write });
  const full = servers.filter((server) => server.full).map(({ server_id: id }) => id);
  if (full.length > 0) return answer('care', 'full', { ids: list(full), servers: full.length });
  const suspect = named('suspect');
  if (suspect.length > 0) return answer('mending', 'suspect', { ids: list(suspect), servers: suspect.length });
  if (replication.to_move > 0) return answer(held ? 'care' : 'whole', 'moving', { count: replication.to_move, left }, held);
  const drained = servers.find((server) => server.drained);
  return drained ? answer('whole', 'drained', { id: drained.server_id }) : null;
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

function whole({ servers, copies, min_copies: least, machines = [] }, health) {
  if (servers.length === 0) return answer('care', 'noServers');
  if (!health || health.stale) return unknown();
  if (health.level !== 'healthy') return answer('care', 'degraded', {}, [health.summary, ...health.actions.slice(0, 1)].map(sentence).join(' '));
  if (health.data?.written_off_files > 0) return answer('care', 'writtenOff', { count: health.data.written_off_files });
  if (copies === 1) return answer('whole', 'whole', {}, say(machines.length > 1 ? 'advice.raise' : 'advice.single'));
  const advice = least < 2 && machines.length > 2 ? say('advice.minCopies') : '';
  const tolerated = { nodes: health.tolerated_node_failures, machines: health.tolerated_machine_failures };
  return answer('whole', 'whole', {}, `${say('verdict.whole.do', tolerated)} ${advice}`.trim());
}

function list(ids) {
  return new Intl.ListFormat(document.documentElement.lang || 'en').format(ids.map(String));
}
