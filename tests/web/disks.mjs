/** The cluster page groups disks under their machine. */
import { api, ask, check, signUp, step, tell, until } from './page.mjs';

await tell(async (page) => {
  await signUp(page);
  await until('four disks have joined', async () => (await api(page, '/ring')).servers?.length === 4);
  await page.getByRole('link', { name: 'Cluster', exact: true }).click();
  const table = page.locator('.servers table');
  const group = (name) => table.locator('tbody').filter({ has: page.locator('tr.host', { hasText: name }) });

  step('each machine has a heading across all columns, and a row for each disk');
  await table.getByRole('columnheader', { name: 'Disk', exact: true }).waitFor();
  for (const [name, words, disks] of [['tower', '3 disks', ['red', 'green', 'blue']], ['mini', '1 disk', ['only']]]) {
    const heading = group(name).getByRole('rowheader', { name: `${name} ${words}`, exact: true });
    check(Number(await heading.getAttribute('colspan')) === (await table.locator('thead th').count()), `the heading of ${name} has the wrong width`);
    for (const disk of disks) await group(name).locator('td.machine', { hasText: `disk-${disk}` }).waitFor();
    check((await group(name).locator('tr:not(.host)').count()) === disks.length, `${name} has other rows`);
  }
  check((await table.locator('tr.host').count()) === 2, 'there are other machines');

  step('the disks of a dead machine stay in its group');
  await ask('kill-server', 0);
  await until('three disks are down', async () => (await group('tower').locator('.state.down').count()) === 3);
  await group('mini').locator('.state.up').waitFor();
});
