/** A file server dies, and whoever looks sees it: at the ring, in words, and at the mark in the corner. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { ask, check, drop, given, signUp, step, tell, until } from './page.mjs';

const FILES = 60;

tell(async (page) => {
  const folder = `${given.folder}/Notes`;
  mkdirSync(folder, { recursive: true });
  for (let at = 0; at < FILES; at += 1) writeFileSync(`${folder}/note ${at}.txt`, `note ${at} `.repeat(20_000));
  await signUp(page);
  await ask('admin', 'ann');
  await drop(page, [folder]);
  await page.getByText(`${FILES} files are uploaded`).waitFor();

  step('everything is whole');
  await page.getByRole('link', { name: 'Cluster', exact: true }).click();
  await page.getByRole('heading', { name: 'Everything is whole.' }).waitFor();
  const servers = page.locator('.ring .server');
  check((await servers.count()) === 4, 'four servers are drawn');

  step('a file server dies');
  await ask('kill-server', 1);
  await page.locator('.ring .server.down').waitFor();
  await page.getByRole('heading', { name: /is down/ }).waitFor();
  await page.locator('.ring-mark .down').waitFor({ state: 'attached' });
  await page.screenshot({ path: `${given.pictures}/ring-down.png` });

  step('its files get new copies, and it comes back');
  await page.getByRole('heading', { name: /All files are whole, and server/ }).waitFor();
  await ask('start-server', 1);
  await page.getByRole('heading', { name: 'Everything is whole.' }).waitFor();
  check((await page.locator('.ring .server.down').count()) === 0, 'no server is down');
  await page.locator('.events').getByText(/is down/).first().waitFor();

  step('an admin empties one, and keeps it after all');
  await page.getByRole('button', { name: 'What to do with server 3' }).click();
  await page.getByRole('menuitem', { name: 'Empty it' }).click();
  await page.locator('.ring .server.draining').waitFor();
  await page.getByRole('button', { name: 'What to do with server 3' }).click();
  await page.getByRole('menuitem', { name: 'Keep it' }).click();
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
  await page.locator('.nodes').getByRole('button', { name: 'Let it lead' }).first().click();
  await until('it does', async () => (await page.locator('.nodes .leads strong').innerText()) !== leader);
});
