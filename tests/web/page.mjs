/**
 * What the scripts beside this file share: a browser with one page in it, the way to ask the test for something that only it
 * can do, and the rule that a page says nothing on its console.
 */
import { createRequire } from 'node:module';
import { mkdirSync } from 'node:fs';
import { createInterface } from 'node:readline';

export const given = JSON.parse(process.argv[2]);
export const PASSWORD = 'correct horse battery';
/** Generous: machines are shared. */
export const PATIENCE = 90_000;

const load = createRequire(`${given.modules}/`);
const { chromium } = load('playwright-core');
export const AXE = load.resolve('axe-core/axe.min.js');

const FLAGS = [
  '--headless', '--disable-gpu', '--disable-quic', '--no-first-run', '--disable-background-networking',
  '--disable-component-update', '--disable-sync', ...(process.getuid() === 0 ? ['--no-sandbox'] : []),
];

const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();

/** Has the test do something to the cluster, and waits until it is done. */
export async function ask(what, ...values) {
  console.log(['ask', what, ...values].join(' '));
  return (await lines.next()).value;
}

export const step = (text) => console.log(`· ${text}`);

export function check(holds, text) {
  if (!holds) throw new Error(text);
}

/** Waits until `holds` answers something. */
export async function until(text, holds, patience = PATIENCE) {
  const begun = Date.now();
  for (;;) {
    const value = await holds();
    if (value) return value;
    if (Date.now() - begun > patience) throw new Error(`not in ${patience} ms: ${text}`);
    await new Promise((done) => setTimeout(done, 100));
  }
}

/**
 * Runs `story` with a page of the first node, and fails with what it or the page's console complained about. `expected` are
 * complaints of the browser that belong to the story. The story's third argument opens a page with cookies and storage of its own.
 */
export async function tell(story, { expected = [], ...options } = {}) {
  mkdirSync(given.folder, { recursive: true });
  const settings = { locale: 'en-GB', viewport: { width: 1280, height: 800 }, acceptDownloads: true, ...options };
  const browser = await chromium.launchPersistentContext(given.folder, { executablePath: given.browser, args: FLAGS, ...settings });
  browser.setDefaultTimeout(PATIENCE);
  const complaints = [];
  const listen = (page) => {
    page.on('console', (line) => {
      if (['error', 'warning'].includes(line.type()) && !expected.some((known) => known.test(line.text()))) complaints.push(`${line.text()} ${line.location().url}`);
    });
    page.on('pageerror', (error) => complaints.push(error.stack));
  };
  browser.on('page', listen);
  browser.pages().forEach(listen);
  const page = browser.pages()[0] ?? (await browser.newPage());
  const otherBrowser = async () => {
    const other = await browser.browser().newContext(settings);
    other.setDefaultTimeout(PATIENCE);
    other.on('page', listen);
    return other.newPage();
  };
  try {
    await story(page, browser, otherBrowser);
    check(complaints.length === 0, `the page complains:\n${complaints.join('\n')}`);
  } catch (error) {
    await page.screenshot({ path: `${given.pictures}/failed.png` }).catch(() => {});
    console.log(`${error.stack}\n${complaints.join('\n')}\nthe page as it was: ${given.pictures}/failed.png`);
    process.exitCode = 1;
  } finally {
    await browser.close().catch(() => {});
    process.exit();
  }
}

/** The first account, by the page. */
export async function signUp(page, name = 'ann', code = given.setup_code) {
  await page.goto(given.urls[0]);
  await page.getByRole('button', { name: 'Create an account' }).click();
  await page.getByLabel('Username').fill(name);
  await page.getByLabel('Password', { exact: true }).fill(PASSWORD);
  await page.getByLabel('Setup code or invitation').fill(code);
  await page.getByRole('button', { name: 'Create account' }).click();
  await page.getByRole('heading', { name: 'Files', exact: true }).waitFor();
}

/** All tabs of a browser share one login, so a second user needs a page of another browser. */
export async function logIn(page, name) {
  await page.goto(given.urls[0]);
  await page.getByLabel('Username').fill(name);
  await page.getByLabel('Password').fill(PASSWORD);
  await page.getByRole('button', { name: 'Log in' }).click();
  await page.getByRole('heading', { name: 'Files', exact: true }).waitFor();
}

/** Drops files and folders of this machine on the page, as a person's hand does. */
export async function drop(page, paths) {
  const session = await page.context().newCDPSession(page);
  const data = { items: [], files: paths, dragOperationsMask: 1 };
  for (const type of ['dragEnter', 'dragOver', 'drop']) await session.send('Input.dispatchDragEvent', { type, x: 600, y: 500, data });
  await session.detach();
}

/** The row of a file, and what its menu does. */
export const row = (page, name) => page.locator('table.listing tbody tr').filter({ has: page.getByRole('link', { name, exact: true }) });

export async function menu(page, name, item) {
  await row(page, name).getByRole('button', { name: `Actions for ${name}` }).click();
  await page.getByRole('menuitem', { name: item }).click();
}

/** A call of the interface, for what the page does not show. */
export async function api(page, path, { method = 'GET', json } = {}) {
  return page.evaluate(
    async ([path, method, json]) => {
      const token = (await import('/web/calls/call.js')).bearer.get();
      const body = json && JSON.stringify(json);
      const answer = await fetch(path, { method, body, headers: { Authorization: `Bearer ${token}` } });
      return answer.status === 204 ? null : answer.json();
    },
    [path, method, json],
  );
}
