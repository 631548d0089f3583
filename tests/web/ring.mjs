/** A file server dies, and whoever looks sees it: at the ring, in words, and at the mark in the corner. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { api, ask, check, drop, given, signUp, step, tell, until } from './page.mjs';

const FILES = 60;

tell(async (page) => {
  const folder = `${given.folder}/Notes`;
  mkdirSync(folder, { recursive: true });
  for (let at = 0; at < FILES; at += 1) writeFileSync(`${folder}/note ${at}.txt`, `note ${at} `.repeat(20_000));
  await signUp(page);
  await ask('admin', 'ann');
  await drop(page, [folder]);
  await page.getByText(`${FILES} files uploaded`).waitFor();

  step('all systems are healthy');
  await page.getByRole('link', { name: 'Cluster', exact: true }).click();
  await page.getByRole('heading', { name: 'All systems healthy.' }).waitFor();
  const servers = page.locator('.ring .server');
  check((await servers.count()) === 4, 'four servers are drawn');

  step('machines, addresses and free space');
  await page.locator('.repairs').getByText('free for new files').waitFor();
  const { machines, servers: [first], free_bytes: free } = await api(page, '/ring');
  const cells = await page.locator('.servers tbody tr').filter({ hasText: new URL(first.url).host }).innerText();
  check(cells.includes(machines.find(({ servers: ids }) => ids.includes(first.server_id)).name), `no machine in ${cells}`);
  check(free[first.server_id] > 0 && free[first.server_id] < first.capacity - first.bytes, `${free[first.server_id]} bytes are free`);
  check((await page.locator('.ring .server .other').count()) === 4, 'the arcs do not show the other data on the disk');
  for (const url of given.urls) await page.locator('.nodes').getByText(new URL(url).host).waitFor();

  step('the verdict is true for failures that this cluster does not go through');
  const verdicts = await page.evaluate(async () => {
    const { verdict } = await import('/web/cluster/verdict.js');
    const healthy = (await import('/web/cluster/watch.js')).seen.get();
    const after = (change) => {
      const status = structuredClone(healthy);
      change(status);
      return Object.values(verdict(status)).join(' | ');
    };
    const loseNode = ({ cluster, health }) => {
      cluster.nodes.find(({ node_id: id }) => id !== cluster.leader_id).reachable = false;
      Object.assign(health, { level: 'degraded', tolerated_node_failures: 0 });
    };
    const loseServer = ({ ring, replication, health }) => {
      Object.assign(ring.servers[0], { state: 'down', primaries: 5 });
      replication.pending = 5;
      Object.assign(health, { level: 'degraded', tolerated_machine_failures: 0 });
    };
    const single = ({ ring }) => Object.assign(ring, { copies: 1 });
    const drained = ({ ring }) => Object.assign(ring.servers[0], { drained: true });
    const measuring = ({ health }) => Object.assign(health.data, { measuring: true });
    const unreadable = ({ replication }) => Object.assign(replication, { by_copies: [3] });
    const writtenOff = ({ health }) => Object.assign(health.data, { written_off_files: 2 });
    const cases = [[loseNode, loseServer], [single], [single, loseServer, measuring], [drained, loseNode], [measuring], [loseServer, unreadable], [writtenOff]];
    return cases.map((changes) => after((status) => changes.map((change) => change(status))));
  });
  const truths = [
    /^care .* is down.*Node \d is not responding.*stops the cluster.*can make files unreadable/,
    /^whole .*No redundancy/,
    /^broken .*may be unreadable/,
    /^care \| Node \d is not responding.*stops the cluster/,
    /^care .*being counted/,
    /^broken .*3 files are unreadable.*lost list/,
    /^care .*2 files were written off/,
  ];
  for (const [at, truth] of truths.entries()) check(truth.test(verdicts[at]), verdicts[at]);

  step('a file server dies');
  await ask('kill-server', 1);
  await page.locator('.ring .server.down').waitFor();
  await page.getByRole('heading', { name: /is down/ }).waitFor();
  await page.locator('.ring-mark .down').waitFor({ state: 'attached' });
  await page.screenshot({ path: `${given.pictures}/ring-down.png` });

  step('its files get new copies, and it comes back');
  await page.getByRole('heading', { name: /is down. No copies are missing/ }).waitFor();
  await ask('start-server', 1);
  await page.getByRole('heading', { name: 'All systems healthy.' }).waitFor();
  check((await page.locator('.ring .server.down').count()) === 0, 'no server is down');
  await page.locator('.events').getByText(/is down/).first().waitFor();

  step('an admin empties one, and keeps it after all');
  await page.getByRole('button', { name: 'Actions for server 3' }).click();
  await page.getByRole('menuitem', { name: 'Drain' }).click();
  await page.locator('.ring .server.draining').waitFor();
  await page.getByRole('button', { name: 'Actions for server 3' }).click();
  await page.getByRole('menuitem', { name: 'Cancel drain' }).click();
  await until('it is in the ring', async () => (await page.locator('.ring .server.draining').count()) === 0);

  step('safe mode is shown with its cause, and an admin turns it off');
  await page.evaluate(async () => {
    const { post } = await import(new URL('../calls/call.js', document.querySelector('script[type=module]').src));
    await post('/admin/safe-mode', { on: true, note: '<b>disk migration</b>' });
  });
  await page.getByRole('heading', { name: 'Safe mode is on.' }).waitFor();
  await page.locator('.safe-mode').getByText('<b>disk migration</b>').waitFor();
  await page.screenshot({ path: `${given.pictures}/safe-mode.png` });
  await page.locator('.safe-mode').getByRole('button', { name: 'Turn off safe mode' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Turn off safe mode' }).click();
  await page.locator('.safe-mode').waitFor({ state: 'detached' });

  step('another node leads');
  const leader = await page.locator('.nodes .leads strong').innerText();
  await page.locator('.nodes').getByRole('button', { name: 'Make leader' }).first().click();
  await until('it does', async () => (await page.locator('.nodes .leads strong').innerText()) !== leader);
});
