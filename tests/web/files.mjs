/** Everything that a person does with files, from the first account on. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { PATIENCE, api, ask, check, drop, given, logIn, menu, row, signUp, step, tell, until } from './page.mjs';

const FILES = 200;

/** A picture of one pixel, and a text with letters of several alphabets. */
const PIXEL = Buffer.from('iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==', 'base64');
const TEXT = 'Hello, Größe, Привет, 你好\n';

tell(async (page, _, otherBrowser) => {
  const folder = `${given.folder}/to upload`;
  mkdirSync(`${folder}/Trip/deep/empty`, { recursive: true });
  for (let at = 0; at < FILES; at += 1) writeFileSync(`${folder}/Trip/${at % 2 ? 'deep/' : ''}note ${at}.txt`, `${TEXT}${at}`);
  writeFileSync(`${folder}/pixel.png`, PIXEL);
  writeFileSync(`${folder}/Größe & 100% #1.txt`, TEXT);

  await page.goto(given.urls[0]);
  await page.getByLabel('Username').fill('nobody');
  await page.getByLabel('Password').fill('wrong password');

  step('what there is to call, for whoever has no account');
  await page.goto(`${given.urls[0]}/docs`);
  await page.getByText('/uploads/finish', { exact: true }).waitFor();

  step('the first account');
  await signUp(page);
  await ask('admin', 'ann');

  step(`${FILES} files in folders, dropped on the page`);
  await drop(page, [`${folder}/Trip`, `${folder}/pixel.png`, `${folder}/Größe & 100% #1.txt`]);
  await page.getByText(`${FILES + 2} files uploaded`).waitFor();
  await row(page, 'Trip').waitFor();
  const { files } = await api(page, '/all?limit=1000');
  check(files.length === FILES + 2, `${files.length} files came`);
  await page.getByRole('region', { name: 'Uploads' }).getByRole('button', { name: 'Close' }).click();

  step('a folder, its name, and the way back');
  await page.getByRole('link', { name: 'Trip' }).click();
  await page.getByRole('heading', { name: 'Trip' }).waitFor();
  await page.getByRole('link', { name: 'deep' }).click();
  await page.getByRole('link', { name: 'empty' }).waitFor();
  await page.getByRole('navigation', { name: 'Breadcrumbs' }).getByRole('link', { name: 'Files' }).click();

  step('looking at files');
  await page.getByRole('link', { name: 'pixel.png' }).click();
  const picture = page.getByRole('img', { name: 'pixel.png' });
  await until('the picture is shown', () => picture.evaluate((image) => image.naturalWidth === 1));
  await page.keyboard.press('ArrowLeft');
  await page.getByText('Привет').waitFor();
  await page.keyboard.press('Escape');

  step('a download under its name');
  const [download] = await Promise.all([page.waitForEvent('download'), menu(page, 'Größe & 100% #1.txt', 'Download')]);
  check(download.suggestedFilename() === 'Größe & 100% #1.txt', download.suggestedFilename());
  check(readFileSync(await download.path(), 'utf8') === TEXT, 'the download has other bytes');

  step('a folder, and a selection, as one archive');
  const [archive] = await Promise.all([page.waitForEvent('download'), menu(page, 'Trip', 'Download')]);
  check(archive.suggestedFilename() === 'Trip.zip', archive.suggestedFilename());
  check(readFileSync(await archive.path()).subarray(0, 2).toString() === 'PK', 'that is no archive');
  for (const name of ['Trip', 'pixel.png']) await row(page, name).getByRole('checkbox').click();
  const [some] = await Promise.all([page.waitForEvent('download'), page.getByRole('toolbar').getByRole('button', { name: 'Download' }).click()]);
  check(some.suggestedFilename() === 'Files.zip', some.suggestedFilename());
  await page.getByRole('button', { name: 'Clear selection' }).click();

  step('a new folder, a new name, moving by keyboard and by hand');
  await page.getByRole('button', { name: 'New folder' }).click();
  await page.getByRole('dialog').getByLabel('Name').fill('Letters');
  await page.getByRole('button', { name: 'Create' }).click();
  // The change feed can bring the row while the dialog still holds the focus.
  await page.getByRole('dialog').waitFor({ state: 'detached' });
  await row(page, 'Letters').waitFor();
  await page.getByRole('link', { name: 'pixel.png' }).focus();
  await page.keyboard.press('F2');
  await page.keyboard.type('dot');
  await page.keyboard.press('Enter');
  await row(page, 'dot.png').waitFor();
  await row(page, 'dot.png').dragTo(row(page, 'Letters'));
  await page.getByText('Moved dot.png to Letters.').waitFor();
  await row(page, 'dot.png').waitFor({ state: 'detached' });
  await menu(page, 'Größe & 100% #1.txt', 'Copy');
  await page.getByRole('dialog').getByRole('button', { name: 'Letters' }).click();
  await page.getByRole('button', { name: 'Copy here' }).click();
  await page.getByRole('link', { name: 'Letters' }).click();
  await row(page, 'dot.png').waitFor();
  await row(page, 'Größe & 100% #1.txt').waitFor();

  step('a name that is taken: a new version, and the old one again');
  writeFileSync(`${folder}/Größe & 100% #1.txt`, 'second');
  await drop(page, [`${folder}/Größe & 100% #1.txt`]);
  await page.getByRole('button', { name: 'Replace', exact: true }).click();
  await page.getByText('1 file uploaded').waitFor();
  await menu(page, 'Größe & 100% #1.txt', 'Details');
  const details = page.getByRole('complementary', { name: 'Details' });
  await details.getByRole('button', { name: 'Restore' }).click();
  await page.getByText(/Restored the version from/).waitFor();
  await until('it has three versions', async () => (await details.locator('.versions li').count()) === 3);
  await details.getByRole('button', { name: 'Compare' }).first().click();
  await page.getByRole('dialog').locator('del').getByText('second').waitFor();
  await page.getByRole('dialog').locator('ins').first().waitFor();
  await page.screenshot({ path: `${given.pictures}/compare.png` });
  await page.getByRole('dialog').getByRole('button', { name: 'Close' }).click();
  const letter = '/read?path=' + encodeURIComponent('/Letters/Größe & 100% #1.txt');
  const bytes = await page.evaluate(async (path) => {
    const { token } = (await import('/web/calls/session.js')).session.get();
    return (await fetch(path, { headers: { Authorization: `Bearer ${token}` } })).text();
  }, letter);
  check(bytes === TEXT, `after the restore it says ${bytes}`);

  step('a second user, who may look');
  const other = await otherBrowser();
  await signUp(other, 'bob', '');
  await details.getByRole('button', { name: 'Share' }).click();
  const sharing = page.getByRole('dialog');
  await sharing.getByLabel('User or group').fill('bob');
  await sharing.getByRole('button', { name: 'Share' }).click();
  await sharing.getByRole('combobox', { name: 'Permission for bob' }).waitFor();
  await sharing.getByRole('button', { name: 'Create link' }).click();
  const link = await sharing.getByRole('textbox', { name: 'Public link' }).inputValue();
  check((await (await fetch(link)).text()) === TEXT, `the link ${link} does not open the file`);
  await page.screenshot({ path: `${given.pictures}/share.png` });
  await sharing.getByRole('button', { name: 'Close' }).click();
  await other.getByRole('link', { name: 'Shared' }).click();
  await other.getByRole('link', { name: 'Größe & 100% #1.txt' }).click();
  await other.getByText('Привет').waitFor();

  step('a group, and a folder that is shared with it');
  await page.goto(`${given.urls[0]}/#/cluster/users`);
  await page.getByRole('button', { name: 'Add group' }).click();
  await page.getByRole('dialog').getByLabel('Name').fill('family');
  await page.getByRole('dialog').getByRole('button', { name: 'Add' }).click();
  await page.getByRole('button', { name: /members?, family/ }).click();
  const members = page.getByRole('dialog');
  await members.getByLabel('New member').fill('bob');
  await members.getByRole('button', { name: 'Add' }).click();
  await members.getByRole('combobox', { name: 'Role of bob' }).selectOption('manager');
  await members.getByRole('button', { name: 'Close' }).click();
  await page.getByText('1 member').waitFor();
  await page.goto(`${given.urls[0]}/#/files`);
  await menu(page, 'Trip', 'Share');
  await sharing.getByLabel('User or group').fill('family');
  await sharing.getByRole('button', { name: 'Share' }).click();
  await sharing.getByRole('combobox', { name: 'Permission for family' }).waitFor();
  await sharing.getByRole('button', { name: 'Close' }).click();
  await other.goto(`${given.urls[0]}/#/shared`);
  await other.reload();
  await other.getByRole('link', { name: 'Trip' }).waitFor();
  await other.goto(`${given.urls[0]}/#/you`);
  await other.getByRole('button', { name: /members?, family/ }).click();
  await other.getByRole('combobox', { name: 'Role of bob' }).selectOption('none');
  await other.getByRole('button', { name: /members?, family/ }).waitFor({ state: 'detached' });
  await page.goto(`${given.urls[0]}/#/cluster/users`);
  await page.getByRole('button', { name: 'Remove family' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Remove' }).click();
  await page.getByRole('button', { name: 'Remove family' }).waitFor({ state: 'detached' });
  await other.close();

  step('the trash, and back');
  await page.goto(`${given.urls[0]}/#/files`);
  await row(page, 'Trip').click({ position: { x: 500, y: 10 } });
  await page.getByRole('toolbar').getByRole('button', { name: 'Delete' }).click();
  await row(page, 'Trip').waitFor({ state: 'detached' });
  // The notification of an earlier action may still offer its own undo.
  await page.locator('.note', { hasText: 'Moved Trip to the trash.' }).getByRole('button', { name: 'Undo' }).click();
  await row(page, 'Trip').waitFor();
  await menu(page, 'Trip', 'Delete');
  await page.getByRole('link', { name: 'Trash' }).click();
  await page.getByRole('button', { name: 'Restore' }).click();
  await page.getByText('Restored Trip to Files.').waitFor();
  await page.getByText('The trash is empty.').waitFor();

  step('finding by typing, and sorting');
  await page.getByRole('link', { name: 'Files', exact: true }).click();
  await page.getByRole('link', { name: 'Trip' }).click();
  await page.getByRole('link', { name: 'note 42.txt' }).waitFor();
  await page.keyboard.type('note 42');
  await until('one is left', async () => (await page.locator('table.listing tbody tr').count()) === 1);

  step('a key for a program, until it is revoked');
  await page.goto(`${given.urls[0]}/#/you`);
  await page.getByRole('button', { name: 'Create key' }).click();
  await page.getByRole('dialog').getByLabel('Name').fill('backup');
  await page.getByRole('dialog').getByLabel('Folder').fill('/Letters');
  await page.getByRole('dialog').getByRole('button', { name: 'Create' }).click();
  const [key, secret, dav] = await Promise.all(['Access key (WebDAV username)', 'Secret key (WebDAV password)', 'WebDAV URL'].map((label) => page.getByLabel(label).inputValue()));
  await page.getByRole('button', { name: 'Done' }).click();
  const opens = async (path) => (await fetch(`${dav}${path}`, { method: 'PROPFIND', headers: { Depth: '0', Authorization: `Basic ${btoa(`${key}:${secret}`)}` } })).status;
  check((await opens('Letters/')) === 207, 'the key does not open its folder');
  check((await opens('Trip/')) !== 207, 'the key opens another folder');
  await page.getByRole('button', { name: 'Revoke backup' }).click();
  await page.getByRole('button', { name: 'Revoke backup' }).waitFor({ state: 'detached' });
  await page.getByRole('button', { name: /^Revoke link: Größe/ }).click();
  await page.getByText('No access keys.').waitFor();
  check((await fetch(link)).status === 404, 'the link opens the file after it was ended');
  check((await opens('Letters/')) === 401, 'the key opens its folder after it was revoked');

  step('a call, looked up and tried');
  await page.getByRole('link', { name: 'API reference' }).click();
  await page.getByLabel('Search endpoints').fill('/usage');
  await page.getByText('/usage', { exact: true }).click();
  await page.getByRole('button', { name: 'Send request' }).click();
  await page.getByRole('status').getByText('200').waitFor();
  await page.getByText('"max_bytes"').last().waitFor();

  step('a login that has ended says so');
  await page.goto(`${given.urls[0]}/#/files`);
  await api(page, '/sessions/end', { method: 'POST', json: { all: true } });
  await page.getByText(/Your session has ended/).waitFor({ timeout: PATIENCE });
  await logIn(page, 'ann');
}, { expected: [/status of 401/, /status of 409/, /status of 404/] });
