/** Somebody without an account follows a link that asks for something, and a share of a stranger waits until it is accepted. */
import { readFileSync, writeFileSync } from 'node:fs';
import { api, ask, check, drop, given, menu, row, signUp, step, tell, until } from './page.mjs';

const TEXT = 'for some\n';
/** It looks as if it ended in `pdf`. */
const NAME = 'invoice\u202efdp.txt';
const SEEN = 'invoice\\u{202e}fdp.txt';

tell(async (page, _, otherBrowser) => {
  await page.goto(given.urls[0]);
  await signUp(page);
  await ask('admin', 'ann');
  const other = await otherBrowser();
  await signUp(other, 'bob', '');

  step('a name that hides something is written out');
  const file = `${given.folder}/${NAME}`;
  writeFileSync(file, TEXT);
  await page.bringToFront();
  await drop(page, [file]);
  await row(page, SEEN).waitFor();
  check(!(await page.locator('table.listing').innerText()).includes('\u202e'), 'the name turns itself around');

  step('a link with a password, and one download');
  await menu(page, SEEN, 'Share');
  const sharing = page.getByRole('dialog');
  await sharing.getByText('Password and download limit').click();
  await sharing.getByLabel('Password').fill('let me in');
  await sharing.getByLabel('Download limit').fill('1');
  await page.screenshot({ path: `${given.pictures}/link-terms.png` });
  await sharing.getByRole('button', { name: 'Create link' }).click();
  const link = await sharing.getByRole('textbox', { name: 'Public link' }).inputValue();

  step('a guest follows it');
  const guest = await otherBrowser();
  await guest.goto(link);
  await guest.screenshot({ path: `${given.pictures}/link-password.png` });
  await guest.getByLabel('Password').fill('wrong');
  await guest.getByRole('button', { name: 'Open' }).click();
  await guest.getByText('The password is incorrect').waitFor();
  await guest.getByRole('link', { name: 'Try again' }).click();
  await guest.getByLabel('Password').fill('let me in');
  const [download] = await Promise.all([guest.waitForEvent('download'), guest.getByRole('button', { name: 'Open' }).click()]);
  check(readFileSync(await download.path(), 'utf8') === TEXT, 'the download has other bytes');
  check((await fetch(link, { headers: { Accept: 'text/html' } })).status === 404, 'the link has a download left');
  await guest.close();

  step('bob wants to be asked first');
  await other.bringToFront();
  await other.goto(`${given.urls[0]}/#/you`);
  await other.getByRole('checkbox', { name: /Ask before accepting/ }).check();
  await until('the setting is saved', async () => (await api(other, '/account')).asks_first);
  await page.bringToFront();
  await sharing.getByLabel('User or group').fill('bob');
  await sharing.getByRole('button', { name: 'Share' }).click();
  await sharing.getByText('pending', { exact: true }).waitFor();
  await other.bringToFront();
  await other.goto(`${given.urls[0]}/#/shared`);
  await other.getByRole('button', { name: `Accept ${SEEN}` }).waitFor();
  check((await other.getByRole('link', { name: SEEN }).count()) === 0, 'it is among what is shared before it was accepted');
  await other.screenshot({ path: `${given.pictures}/waiting.png` });
  await other.getByRole('button', { name: `Accept ${SEEN}` }).click();
  await other.getByRole('link', { name: SEEN }).waitFor();
}, { expected: [/status of 403/, /status of 404/] });
