/** One login for all tabs, error messages by code, file names in the audit log, and the key dialog. */
import { PASSWORD, api, ask, check, given, row, signUp, step, tell, until } from './page.mjs';

const home = given.urls[0];
const loginForm = (tab) => tab.getByRole('button', { name: 'Log in', exact: true });
const user = (tab, name) => tab.locator('.you', { hasText: name }).waitFor();
const tokenOf = (tab) => tab.evaluate(async () => (await import('/web/calls/call.js')).bearer.get());
const post = (tab, path, json) => api(tab, path, { method: 'POST', json });
const statusOf = async (token) => (await fetch(`${home}/account`, { headers: { Authorization: `Bearer ${token}` } })).status;

async function submitLogin(tab, name, password = PASSWORD) {
  await tab.getByLabel('Username').fill(name);
  await tab.getByLabel('Password').fill(password);
  await loginForm(tab).click();
}

async function logOut(tab) {
  await tab.locator('.you').click();
  await tab.getByRole('button', { name: 'Log out' }).click();
}

async function sharedLogin(page, browser) {
  step('a new tab is logged in, and nothing that outlasts the browser session contains the token');
  await post(page, '/mkdir', { path: '/Private' });
  const tab = await browser.newPage();
  await tab.goto(home);
  await row(tab, 'Private').waitFor();
  const token = await tokenOf(tab);
  const cookies = await browser.cookies();
  check(cookies.length === 1 && cookies[0].expires === -1, `not one session cookie: ${JSON.stringify(cookies)}`);
  const stored = (await tab.evaluate(() => JSON.stringify(localStorage))) + cookies[0].value;
  check(!stored.includes(token) && !stored.includes(Buffer.from(token).toString('hex')), 'the token is stored as it is');

  step('logging out in one tab logs out the other, and ends the session');
  await logOut(page);
  await loginForm(tab).waitFor();
  await until('the session has ended', async () => (await statusOf(token)) === 401);

  step('another user gets a fresh page in both tabs');
  await submitLogin(page, 'bob', 'not the password');
  await page.getByText('Incorrect username or password.').waitFor();
  for (const one of [page, tab]) await one.evaluate(() => Object.assign(window, { ofAnn: true }));
  await submitLogin(page, 'bob');
  for (const one of [page, tab]) {
    await user(one, 'bob');
    await one.getByText('No files yet.').waitFor();
    check(!(await one.evaluate(() => 'ofAnn' in window)), 'the page of the previous user is still loaded');
  }

  step('the login ends with the browser session');
  await tab.close();
  await browser.clearCookies();
  await page.reload();
  await loginForm(page).waitFor();

  step('unless the user stays signed in');
  await page.getByLabel('Stay signed in').check();
  await submitLogin(page, 'ann');
  await user(page, 'ann');
  await browser.clearCookies();
  await page.reload();
  await user(page, 'ann');

  step('a 401 from a node that lags behind does not log out');
  const confirmed = page.waitForResponse('**/account');
  await page.route('**/safe-mode', (route) => route.fulfill({ status: 401, json: { status: 401, code: 'unauthenticated' } }), { times: 1 });
  await page.evaluate(async () => (await import('/web/calls/call.js')).get('/safe-mode').catch(() => {}));
  await confirmed;
  check((await statusOf(await tokenOf(page))) === 200, 'the page has dropped its token');
}

async function errors(page) {
  step('errors are in the words and the language of the page');
  await post(page, '/mkdir', { path: '/Other' });
  const messages = () =>
    page.evaluate(async () => {
      const { get, post: send, problemOf } = await import('/web/calls/call.js');
      const failures = [send('/move', { from: '/Other', to: '/Private' }), get('/stat', { path: '/absent' })];
      const hinted = { code: 'forbidden', detail: 'only its owner may: ask the owner; GET /stat names the owner' };
      const found = await Promise.all(failures.map((failure) => failure.catch((error) => error.message)));
      return [...found, problemOf(403, JSON.stringify(hinted)).message].join('|');
    });
  const speak = (language) => page.evaluate(async (name) => (await import('/web/base/words.js')).chosen.set(name), language);
  const english = await messages();
  check(english === '“Private” already exists.|Not found, or not shared with you.|Permission denied. Only its owner may: ask the owner.', english);
  await speak('de');
  const german = await messages();
  check(german.startsWith('„Private“ existiert bereits.|Nicht gefunden'), german);
  await speak(null);
}

async function auditAndKeys(page) {
  step('the audit log names files, and its filter reaches past the first page');
  const { file_id: id } = await api(page, '/stat?path=/Private');
  // An empty folder would not go to the trash.
  await post(page, '/mkdir', { path: '/Private/Letters' });
  await post(page, '/delete', { file_id: id, recursive: true });
  for (let count = 0; count < 105; count += 1) await post(page, '/share', { path: '/Other', username: 'bob', permission: count % 2 ? 'read' : 'write' });
  await page.goto(`${home}/#/cluster/audit`);
  const entries = page.locator('.audit li');
  await until('a full page is shown', async () => (await entries.count()) === 100);
  await page.getByRole('button', { name: 'Older entries' }).click();
  await entries.filter({ hasText: 'account.signup' }).first().waitFor();
  await page.getByRole('searchbox').fill('private DELETE');
  await until('one entry is left', async () => /^[^|]*ann delete ann:\/Private[^|]*$/.test((await entries.allInnerTexts()).join('|')));
  await post(page, '/trash/empty', {});
  await page.getByRole('searchbox').fill('recursive');
  await entries.filter({ hasText: `permanently deleted item (id:${id})` }).waitFor();

  step('a new key comes with the S3 endpoint, and the list shows its expiry');
  const endpoints = await api(page, '/endpoints');
  check(endpoints.s3_region === 'us-east-1', JSON.stringify(endpoints));
  check((await fetch(`${home}/endpoints`)).status === 401, 'the endpoints are public');
  await page.goto(`${home}/#/you`);
  await page.getByRole('button', { name: 'Create key' }).click();
  await page.getByLabel('Name').fill('backup');
  await page.getByLabel('Expires after (days)').fill('3');
  await page.getByRole('button', { name: 'Create', exact: true }).click();
  check((await page.getByLabel('S3 region').inputValue()) === 'us-east-1', 'the region differs');
  const s3 = await fetch(await page.getByLabel('S3 endpoint').inputValue());
  check((await s3.text()).includes('<Code>AccessDenied</Code>'), 'the endpoint is not the S3 API');
  await page.getByRole('button', { name: 'Done' }).click();
  await page.getByText(/read and write access to \/, expires /).waitFor();
}

tell(
  async (page, browser) => {
    await signUp(page);
    await ask('admin', 'ann');
    const { invite } = await post(page, '/admin/invites', {});
    const signup = await fetch(`${home}/signup`, { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify({ username: 'bob', password: PASSWORD, invite }) });
    check(signup.ok, await signup.text());
    await sharedLogin(page, browser);
    await errors(page);
    await auditAndKeys(page);
  },
  { expected: [/status of (401|404|409)/] },
);
