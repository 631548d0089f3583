/** The listing follows the changes of other clients, and leaves the user's work alone. */
import { ask, check, given, menu, row, signUp, step, tell, until } from './page.mjs';

const FILES = 40;
const isFeed = (url) => url.pathname === '/changes';

await tell(async (page) => {
  // Without the periodic listing, only the feed can bring a change.
  await page.addInitScript(() => {
    const schedule = window.setTimeout;
    window.setTimeout = (work, ms) => (ms === 20_000 && !window.listsPeriodically ? 0 : schedule(work, ms === 20_000 ? 500 : ms));
  });
  const calls = [];
  const polls = new Set();
  page.on('request', (request) => {
    const url = new URL(request.url());
    if (['/changes', '/list'].includes(url.pathname)) calls.push(url.pathname);
    if (isFeed(url) && url.searchParams.has('cursor')) polls.add(request);
  });
  for (const end of ['requestfinished', 'requestfailed']) page.on(end, (request) => polls.delete(request));
  const count = (path) => calls.filter((call) => call === path).length;
  await signUp(page);
  await ask('admin', 'ann');
  const token = await page.evaluate(async () => (await import('/web/calls/call.js')).bearer.get());
  const send = async (method, path, body) => {
    const response = await fetch(given.urls[0] + path, { method, body, headers: { Authorization: `Bearer ${token}` } });
    const text = await response.text();
    if (response.status === 503) return send(method, path, body);
    check(response.ok, `${path}: ${text}`);
  };
  const write = (name) => send('PUT', `/write?path=/${name}`, 'text');
  const append = (name, text) => send('POST', `/patch?path=/${name}&append=true`, text);
  const appears = (name) => write(name).then(() => row(page, name).waitFor());
  const reported = (name) => page.waitForResponse(async (response) => isFeed(new URL(response.url())) && (await response.text()).includes(name));

  step('creations, moves and deletions appear');
  await appears('one.txt');
  check(calls[0] === '/changes', `the listing precedes its cursor: ${calls}`);
  await send('POST', '/move', JSON.stringify({ from: '/one.txt', to: '/two.txt' }));
  await row(page, 'two.txt').waitFor();
  await send('POST', '/delete', JSON.stringify({ path: '/two.txt' }));
  await row(page, 'two.txt').waitFor({ state: 'detached' });

  step('changes in subfolders cause no listing, and a burst causes few');
  await write('folder/a');
  await row(page, 'folder').waitFor();
  await Promise.all([reported('folder/b'), write('folder/b')]);
  const before = count('/list');
  await Promise.all([reported('folder/c'), write('folder/c')]);
  await Promise.all([reported('folder/d'), write('folder/d')]);
  check(count('/list') === before, 'a change in a subfolder caused a listing');
  await Promise.all(Array.from({ length: FILES }, (_, at) => write(`file${at}.txt`)));
  await page.getByText(`${FILES} files`).waitFor();
  check(count('/list') - before < FILES / 2, `${count('/list') - before} listings for ${FILES} changes`);

  step('selection, focus and scroll position stay, even if the row moves');
  await row(page, 'file30.txt').getByRole('link').press('Space');
  // Not at the end of the page, where the browser scrolls to keep the last line in place.
  await page.evaluate(() => scrollTo(0, 700));
  const scrolled = await page.evaluate(() => scrollY);
  await appears('a.txt');
  await send('POST', '/move', JSON.stringify({ from: '/file30.txt', to: '/file25b.txt' }));
  const chosen = row(page, 'file25b.txt');
  check(await chosen.getByRole('checkbox').isChecked(), 'the selection is lost');
  check(await chosen.getByRole('link').evaluate((link) => link === document.activeElement), 'the focus is lost');
  check(scrolled > 0 && scrolled === (await page.evaluate(() => scrollY)), `the page has scrolled from ${scrolled} to ${await page.evaluate(() => scrollY)}`);

  step('a name that is being typed stays');
  await page.keyboard.press('F2');
  await page.getByRole('textbox', { name: 'Rename' }).fill('log.txt');
  await write('b.txt');
  await page.getByText(`${FILES + 2} files`).waitFor();
  await page.keyboard.press('Enter');
  await row(page, 'log.txt').waitFor();
  await page.keyboard.press('Escape');

  step('a patched file is shown in the details and the open viewer');
  await page.getByRole('button', { name: 'Details', exact: true }).click();
  await row(page, 'log.txt').getByRole('checkbox').check();
  const facts = page.locator('.details .facts').first();
  const digest = await facts.locator('code').innerText();
  await append('log.txt', '\nline'.repeat(100));
  await facts.getByText(/^504\s/).waitFor();
  const shown = await facts.innerText();
  check(!shown.includes(digest) && !/null|undefined|no (\w+ )?cop/i.test(shown), shown);
  await row(page, 'log.txt').getByRole('link').click();
  const text = await page.locator('.viewer .page-of-text').elementHandle();
  await append('log.txt', '\nlast');
  await page.locator('.viewer pre').getByText('last').waitFor();
  check(await text.evaluate((element) => element.isConnected), 'the text was replaced, and its scroll position with it');
  await page.keyboard.press('Escape');

  step('a hidden tab does not poll, and catches up');
  const hide = (value) =>
    page.evaluate((value) => {
      Object.defineProperty(document, 'hidden', { value, configurable: true });
      document.dispatchEvent(new Event('visibilitychange'));
    }, value);
  await until('the page polls', () => polls.size === 1);
  await hide(true);
  await until('the poll ends', () => polls.size === 0);
  const hidden = calls.length;
  await write('hidden.txt');
  await ask('pause', 1000);
  check(calls.length === hidden, `a hidden tab calls ${calls.slice(hidden)}`);
  await hide(false);
  await row(page, 'hidden.txt').waitFor();

  step('an expired cursor causes a listing');
  const expire = async (route) => {
    await write('missed.txt');
    await route.fulfill({ status: 410, json: { status: 410, code: 'cursor_expired' } });
  };
  await page.route(isFeed, expire, { times: 1 });
  await write('folder/e');
  await row(page, 'missed.txt').waitFor();
  await appears('later.txt');

  step('a window without the focus holds no connection');
  await page.evaluate(() => Object.assign(document, { hasFocus: () => false }) && null);
  await Promise.all([page.waitForRequest((request) => /\/changes\?.*cursor=[^&]*$/.test(request.url())), write('folder/f')]);
  await appears('unfocused.txt');

  step('without the feed, the page backs off and lists periodically');
  const refusals = [];
  await page.evaluate(() => Object.assign(window, { listsPeriodically: true }) && null);
  await page.route(isFeed, (route) => refusals.push(Date.now()) && route.fulfill({ status: 404, json: { status: 404, code: 'not_found' } }));
  await until('three attempts', () => refusals.length >= 3);
  check(refusals[2] - refusals[1] >= 1000, `no backoff: ${refusals}`);
  await appears('fallback.txt');
  await page.unroute(isFeed);
  await page.waitForResponse((response) => isFeed(new URL(response.url())) && response.ok());

  step('the trash shows a deletion that finishes after it was opened');
  const trashed = (name) => page.locator('.rows.trash').getByText(name, { exact: true });
  await page.route((url) => url.pathname === '/delete', (route) => trashed('two.txt').waitFor().then(() => route.continue()));
  await menu(page, 'a.txt', 'Delete');
  await page.getByRole('link', { name: 'Trash' }).click();
  await trashed('a.txt').waitFor();
}, { expected: [/status of (404|410)/] });
