/** Public links: their pages as a visitor sees them, and their list and badges as the creator does. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { AXE, api, check, drop, given, menu, row, signUp, step, tell, until } from './page.mjs';

const WIDE = { width: 1280, height: 800 };
const NARROW = { width: 390, height: 780 };
const HOSTILE = '<img src=x onerror=alert(1)>.txt';
const SCRIPT = '<script>localStorage.setItem("ran", "yes")</script>';

/** One second of silence: 8-bit mono PCM at 8 kHz. */
const WAV = Buffer.concat([Buffer.from('52494646641f000057415645666d74201000000001000100401f0000401f00000100080064617461401f0000', 'hex'), Buffer.alloc(8000, 128)]);
const PDF = '%PDF-1.1\n1 0 obj<</Type/Catalog/Pages 2 0 R>>endobj\n2 0 obj<</Type/Pages/Kids[3 0 R]/Count 1>>endobj\n3 0 obj<</Type/Page/Parent 2 0 R/MediaBox[0 0 300 200]>>endobj\ntrailer<</Root 1 0 R>>\n';
const SVG = `<svg xmlns="http://www.w3.org/2000/svg" width="1200" height="700">${SCRIPT}<rect width="1200" height="700" fill="#9cc"/><path d="M0 700 400 250l300 300 200-150 300 300z" fill="#376"/></svg>`;

/** Records a short video in the browser. */
async function record() {
  const canvas = Object.assign(document.createElement('canvas'), { width: 640, height: 360 });
  const context = canvas.getContext('2d');
  const recorder = new MediaRecorder(canvas.captureStream(), { mimeType: 'video/webm' });
  const parts = [];
  recorder.ondataavailable = ({ data }) => parts.push(data);
  recorder.start(100);
  for (let frame = 0; new Blob(parts).size < 1500; frame += 1) {
    context.fillStyle = `hsl(${frame * 20} 40% 60%)`;
    context.fillRect(0, 0, 640, 360);
    await new Promise((done) => setTimeout(done, 40));
  }
  await new Promise((done) => Object.assign(recorder, { onstop: done }).stop());
  return [...new Uint8Array(await new Blob(parts).arrayBuffer())];
}

tell(async (page, _browser, otherBrowser) => {
  const problems = [];
  const look = async (tab, name) => {
    for (const [size, colorScheme] of [[NARROW, 'dark'], [WIDE, 'light']]) {
      await tab.setViewportSize(size);
      await tab.emulateMedia({ colorScheme, reducedMotion: 'reduce' });
      const kind = `link-${name}-${size === WIDE ? 'wide' : 'narrow'}-${colorScheme}`;
      await tab.screenshot({ path: `${given.pictures}/${kind}.png`, animations: 'disabled' });
      const { violations } = await tab.evaluate(() => window.axe.run(document, { resultTypes: ['violations'], iframes: false }));
      for (const { id, impact, nodes } of violations) {
        // A user's video has no captions that the page could add.
        if (['serious', 'critical'].includes(impact) && id !== 'video-caption') problems.push(`${kind}: ${id}: ${nodes[0].html}`);
      }
      if (await tab.evaluate(() => document.documentElement.scrollWidth > innerWidth)) problems.push(`${kind}: scrolls sideways`);
    }
  };
  const guest = await otherBrowser();
  for (const tab of [page, guest]) await tab.addInitScript({ content: readFileSync(AXE, 'utf8') });

  await signUp(page);
  const token = await page.evaluate(async () => (await import('/web/calls/call.js')).bearer.get());
  const files = {
    'Lake 10.svg': SVG, 'Lake 9.svg': SVG, 'page.html': SCRIPT, 'notes.txt': 'A line of text.\n'.repeat(20_000), 'plan.pdf': PDF, 'tone.wav': WAV,
    'clip.webm': Buffer.from(await page.evaluate(record)), 'broken.png': 'no picture', 'data.bin': 'bytes',
  };
  for (const [name, content] of Object.entries(files)) {
    const url = `${given.urls[0]}/write?path=/Trip/${encodeURIComponent(name)}`;
    const stored = await fetch(url, { method: 'PUT', body: Buffer.from(content), headers: { Authorization: `Bearer ${token}` } });
    check(stored.status === 201, `${name} was not stored`);
  }
  await api(page, '/mkdir', { method: 'POST', json: { path: '/Inbox' } });
  await page.reload();

  step('the share dialog shows a link again, and rows get badges');
  const dialog = page.getByRole('dialog');
  const close = () => dialog.getByRole('button', { name: 'Close' }).click();
  await menu(page, 'Trip', 'Share');
  await dialog.getByText('Not shared with anyone').waitFor();
  await dialog.getByRole('button', { name: 'Create link' }).click();
  const link = await dialog.getByRole('textbox', { name: 'Public link' }).inputValue();
  await close();
  await row(page, 'Trip').getByRole('img', { name: 'Has a public link' }).waitFor();
  await page.reload();
  await menu(page, 'Trip', 'Share');
  check((await dialog.getByRole('textbox', { name: 'Public link' }).inputValue()) === link, 'the dialog shows another URL');
  await dialog.getByText('Anyone with the link').waitFor();
  check((await dialog.getByText('Not shared with anyone').count()) === 0, 'a public folder is called private');
  await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
  await page.bringToFront();
  await dialog.getByRole('button', { name: 'Copy' }).click();
  await dialog.getByRole('button', { name: 'Copied' }).waitFor();
  check((await page.evaluate(() => navigator.clipboard.readText())) === link, 'the clipboard does not have the URL');
  await look(page, 'dialog');
  await close();
  check((await row(page, 'Inbox').getByRole('img').count()) === 0, 'a private folder has a badge');
  await row(page, 'Trip').getByRole('link', { name: 'Trip' }).click();
  await row(page, 'plan.pdf').getByRole('img', { name: 'link to a parent folder' }).waitFor();
  await menu(page, 'plan.pdf', 'Share');
  await dialog.getByText('This link is to the parent folder Trip').waitFor();
  await close();

  step('a visitor previews each kind of file');
  await guest.goto(link);
  await look(guest, 'folder');
  const open = async (name) => {
    await guest.goto(link);
    await guest.getByRole('link', { name, exact: true }).click();
    await guest.getByRole('heading', { name }).waitFor();
  };
  await open('Lake 9.svg');
  await until('the image is shown', () => guest.locator('img').evaluate((image) => image.naturalWidth === 1200));
  await look(guest, 'image');
  for (const [name, tag] of [['tone.wav', 'audio'], ['clip.webm', 'video']]) {
    await open(name);
    await until(`${name} can play`, () => guest.locator(tag).evaluate((player) => player.readyState >= 1));
  }
  await look(guest, 'video');
  await open('notes.txt');
  await guest.getByText('This is the beginning of the file').waitFor();
  await open('plan.pdf');
  await guest.locator('iframe[src^="blob:"]').waitFor();
  await open('broken.png');
  await guest.getByText('cannot show a preview').waitFor();
  await open('page.html');
  await guest.getByText(SCRIPT).waitFor();
  await look(guest, 'text');
  for (const name of ['page.html', 'Lake 9.svg']) await guest.goto(`${link}?path=/${name}&raw=true`);
  await open('data.bin');
  check((await guest.evaluate(() => localStorage.getItem('ran'))) === null, 'a script in a file ran on this origin');
  const [download] = await Promise.all([guest.waitForEvent('download'), guest.getByRole('link', { name: 'Download' }).click()]);
  check(readFileSync(await download.path(), 'utf8') === 'bytes', 'the download has other bytes');

  step('a password comes before the preview, and a download limit allows none');
  const make = async (terms) => given.urls[0] + (await api(page, '/keys', { method: 'POST', json: { name: 'a', path: '/Trip/page.html', permission: 'read', ...terms } })).link;
  await guest.goto(await make({ downloads: 2 }));
  await guest.getByText('Downloads left: 2 of 2').waitFor();
  await look(guest, 'limited');
  await guest.goto(await make({ password: 'let me in' }));
  await look(guest, 'password');
  await guest.getByLabel('Password').fill('let me in');
  await guest.getByRole('button', { name: 'Open' }).click();
  await guest.getByText(SCRIPT).waitFor();

  step('an upload link with a password and a file limit');
  await page.goto(`${given.urls[0]}/#/files`);
  await menu(page, 'Inbox', 'Share');
  await dialog.getByLabel('Visitors can').selectOption('upload');
  await dialog.getByLabel('File limit').fill('3');
  await dialog.getByText('Require a password').click();
  await dialog.getByLabel('Password').fill('let me in');
  await look(page, 'dialog-upload');
  await dialog.getByRole('button', { name: 'Create link' }).click();
  const inbox = await dialog.getByRole('textbox', { name: 'Upload link' }).inputValue();
  await dialog.getByLabel('User or group').fill('bob');
  await fetch(`${given.urls[0]}/signup`, { method: 'POST', body: JSON.stringify({ username: 'bob', password: 'correct horse battery' }) });
  await dialog.getByRole('button', { name: 'Share', exact: true }).click();
  await dialog.getByLabel('Permission for bob').waitFor();
  await close();
  await row(page, 'Inbox').getByRole('img', { name: 'Has an upload link' }).waitFor();
  await row(page, 'Inbox').getByRole('img', { name: 'Shared with bob' }).waitFor();
  await look(page, 'badges');

  const local = `${given.folder}/local`;
  mkdirSync(`${local}/folder`, { recursive: true });
  for (const name of [HOSTILE, 'cv.pdf', 'late.txt']) writeFileSync(`${local}/${name}`, name);
  const curl = (...options) => execFileSync('curl', ['--silent', '--show-error', '--fail', '--noproxy', '*', ...options], { cwd: local });
  curl('-c', 'cookies', '-d', 'password=let me in', inbox);
  curl('-b', 'cookies', '-T', 'cv.pdf', `${inbox}/`);
  await guest.goto(inbox);
  await guest.getByLabel('Password').fill('let me in');
  await guest.getByRole('button', { name: 'Open' }).click();
  await guest.getByText('Upload from the command line').click();
  await guest.getByText(`-T FILE ${inbox}/`).waitFor();
  await drop(guest, [`${local}/${HOSTILE}`, `${local}/cv.pdf`, `${local}/folder`]);
  await guest.getByText('2 files uploaded, 1 failed.').waitFor();
  await guest.getByText(HOSTILE).waitFor();
  await guest.getByLabel('Drop files here').setInputFiles(`${local}/late.txt`);
  await guest.getByText('This upload link has reached its file limit (3)').waitFor();
  await look(guest, 'upload');
  const received = (await api(page, '/list?path=/Inbox')).files.map(({ path }) => path).join();
  check(received === `/Inbox/${HOSTILE},/Inbox/cv (2).pdf,/Inbox/cv.pdf`, `the folder has ${received}`);

  step('"Shared by me" lists shares and links, and revokes');
  await page.goto(`${given.urls[0]}/#/shared`);
  const mine = page.getByRole('region', { name: 'Shared by me' });
  await mine.getByText('Shared with bob').waitFor();
  await mine.getByText('3 of 3 files').waitFor();
  await look(page, 'shared-by-me');
  await mine.getByRole('button', { name: 'Revoke the link to Trip' }).click();
  await mine.getByRole('button', { name: 'Revoke the link to Trip' }).waitFor({ state: 'detached' });
  await guest.goto(link);
  await guest.getByText('was revoked').waitFor();
  await look(guest, 'revoked');
  check(problems.length === 0, problems.join('\n'));
}, { expected: [/status of (404|507)/, /Blocked script execution/] });
