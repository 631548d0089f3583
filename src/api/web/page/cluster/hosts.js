/** Where nodes and file servers run, and how full their disks are, from the responses of `/cluster` and `/ring`. */

/** @typedef {{ server_id: number, url: string, bytes: number, capacity: number }} Server */
/** @typedef {{ servers: Server[], machines?: { name: string, servers: number[] }[], free_bytes?: Record<string, number>, paths?: Record<string, string> }} Ring */

/**
 * @param {string} url
 * @returns {string} `host:port`
 */
export const addressOf = (url) => url.replace(/^\w+:\/\/|\/$/g, '');

/** @param {string} url */
const hostOf = (url) => addressOf(url).replace(/:\d+$/, '');

/**
 * The server's `server.machine`, which defaults to the host of its URL.
 * @param {Ring} ring
 * @param {Server} server
 */
export const machineOf = (ring, server) =>
  ring.machines?.find(({ servers }) => servers.includes(server.server_id))?.name ?? hostOf(server.url);

/**
 * The servers of each machine, if any process has several disks; these share a URL. Otherwise null.
 * @param {Ring} ring
 * @returns {{ name: string, disks: Server[] }[] | null}
 */
export function disksByMachine({ servers, machines }) {
  if (!machines || new Set(servers.map(({ url }) => url)).size === servers.length) return null;
  return machines.map(({ name, servers: ids }) => ({ name, disks: servers.filter(({ server_id: id }) => ids.includes(id)) }));
}

/**
 * Directory nodes report no machine name, so a node takes that of the file servers on its host, if they agree on one.
 * @param {Ring} ring
 * @param {string} url the node's URL
 */
export function placeOfNode(ring, url) {
  const neighbours = ring.servers.filter((server) => hostOf(server.url) === hostOf(url));
  const [name, ...others] = new Set(neighbours.map((server) => machineOf(ring, server)));
  return name && others.length === 0 && name !== hostOf(url) ? `${name} (${addressOf(url)})` : addressOf(url);
}

/**
 * `stored` and `used` are fractions of the capacity; `used` includes other data on the disk. `free` is in bytes, and null for a
 * server without a recent heartbeat.
 * @param {Ring} ring
 * @param {Server} server
 */
export function diskOf(ring, { server_id: id, bytes, capacity }) {
  const free = ring.free_bytes?.[id] ?? null;
  /** @param {number} part */
  const fraction = (part) => (capacity > 0 ? Math.min(1, Math.max(0, part / capacity)) : 0);
  return { free, stored: fraction(bytes), used: fraction(free === null ? bytes : Math.max(bytes, capacity - free)) };
}
