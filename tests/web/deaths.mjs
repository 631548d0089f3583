/** Machines die while somebody uses them, and the page goes on. */
import { createHash } from 'node:crypto';
import { createReadStream, mkdirSync, writeFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { api, ask, check, drop, given, row, signUp, step, tell, until } from './page.mjs';

const MIB = 1024 * 1024;
const SIZE = 500 * MIB;

/** Bytes that differ from piece to piece, so that a slice in another's place is found out. */
async function large(path) {
  const file = await open(path, 'w');
  const piece = Buffer.alloc(MIB);
  for (let at = 0; at < SIZE / MIB; at += 1) {
    for (let word = 0; word < MIB; word += 4) piece.writeUInt32LE((Math.imul(word + 1, 2654435761) ^ Math.imul(at + 1, 40503)) >>> 0, word);
    await file.write(piece);
  }
  await file.close();
  const hash = createHash('sha256');
  for await (const part of createReadStream(path)) hash.update(part);
  return hash.digest('hex');
}

const share = (page) => page.locator('.tray > progress').evaluate((bar) => bar.value).catch(() => 1);

tell(async (page) => {
  mkdirSync(given.folder, { recursive: true });
  const film = `${given.folder}/film.bin`;
  const digest = await large(film);

  step('an account');
  await signUp(page);
  await ask('admin', 'ann');

  step(`${SIZE / MIB} MiB on their way while the leader dies`);
  await drop(page, [film]);
  await until('a fifth is there', async () => (await share(page)) > 0.2);
  const leader = Number(await ask('leader'));
  await ask('kill-node', leader);

  const here = given.urls.indexOf(new URL(page.url()).origin);
  if (here !== leader) {
    step('then the node that served the page');
    await until('half of it is there', async () => (await share(page)) > 0.5);
    await ask('kill-node', here);
  }
  await page.getByText('1 file uploaded').waitFor();
  await page.getByText(/Switched to node/).waitFor().catch(() => {});

  step('the file is whole, and the page still works');
  await row(page, 'film.bin').waitFor();
  await page.getByRole('button', { name: 'New folder' }).click();
  await page.getByRole('dialog').getByLabel('Name').fill('After');
  await page.getByRole('button', { name: 'Create' }).click();
  await row(page, 'After').waitFor();
  const [download] = await Promise.all([page.waitForEvent('download'), row(page, 'film.bin').getByRole('button').click().then(() => page.getByRole('menuitem', { name: 'Download' }).click())]);
  const hash = createHash('sha256');
  for await (const part of createReadStream(await download.path())) hash.update(part);
  check(hash.digest('hex') === digest, 'the file has other bytes');

  step('an upload that a reload interrupts goes on with the same file');
  await ask('start-node', here);
  if (here !== leader) await ask('start-node', leader);
  writeFileSync(`${given.folder}/other.bin`, 'another');
  await row(page, 'film.bin').getByRole('button').click();
  await page.getByRole('menuitem', { name: 'Delete' }).click();
  await row(page, 'film.bin').waitFor({ state: 'detached' });
  await drop(page, [film]);
  await until('a fifth is there', async () => (await share(page)) > 0.2);
  page.on('dialog', (dialog) => dialog.accept());
  await page.reload();
  await page.getByText('1 upload was interrupted').waitFor();
  const [chooser] = await Promise.all([page.waitForEvent('filechooser'), page.getByRole('button', { name: 'Select file' }).click()]);
  await chooser.setFiles(film);
  await until('it begins where it was', async () => (await share(page)) > 0.15);
  await page.getByText('1 file uploaded').waitFor();
  const { files } = await api(page, '/all');
  const stat = files.find(({ path }) => path === '/film.bin');
  check(stat?.sha256 === digest, `stored as ${stat?.sha256}, sent as ${digest}`);
}, { expected: [/net::ERR_/, /CORS/, /status of (409|502|503|504)/] });
