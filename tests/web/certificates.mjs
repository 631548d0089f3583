/** Failover with certificate checks on: the page says which certificates to accept, and marks a status that it cannot refresh. */
import { ask, check, given, menu, row, signUp, step, tell, until } from './page.mjs';

/** Clicks through Chromium's certificate warning. */
async function accept(tab) {
  await tab.locator('#details-button').click();
  await tab.locator('#proceed-link').click();
  await tab.waitForURL(/^https:/);
}

tell(async (page, browser) => {
  const notice = page.getByRole('complementary', { name: 'Failover' });
  const listed = (...ids) =>
    until(`the notice lists the nodes ${ids}`, async () => {
      const names = await notice.getByRole('link').allTextContents();
      return names.map((name) => name.split(' ')[1]).join() === ids.join();
    });
  const acceptNode = async (id) => {
    const [tab] = await Promise.all([browser.waitForEvent('page'), notice.getByRole('link', { name: `Node ${id}` }).click()]);
    await accept(tab);
    await tab.getByText('ok', { exact: true }).waitFor();
    await tab.close();
    await page.bringToFront();
  };

  step('the first node is accepted, and the page names the other two');
  const refusal = await page.goto(given.urls[0]).then(() => '', (error) => error.message);
  check(refusal.includes('ERR_CERT_AUTHORITY_INVALID'), `the browser does not check certificates: ${refusal}`);
  await accept(page);
  await page.getByRole('button', { name: 'Log in' }).waitFor();
  await signUp(page);
  await ask('admin', 'ann');
  await listed(2, 3);
  await acceptNode(2);
  await listed(3);

  step('the page survives its node');
  await ask('kill-node', 0);
  await page.getByRole('button', { name: 'New folder' }).click();
  await page.getByRole('dialog').getByLabel('Name').fill('After');
  await page.getByRole('button', { name: 'Create' }).click();
  await row(page, 'After').waitFor();

  step('a link names the public URL');
  await menu(page, 'After', 'Share');
  await page.getByRole('button', { name: 'Create link' }).click();
  const link = await page.getByRole('dialog').locator('input[readonly]').inputValue();
  check(link.startsWith('https://files.example/link/'), link);
  await page.keyboard.press('Escape');

  step('without a node that it may call, the status is marked as out of date');
  await page.getByRole('link', { name: 'Cluster', exact: true }).click();
  await page.locator('.nodes li.gone').waitFor();
  await ask('kill-node', 1);
  const stale = page.getByRole('heading', { name: 'This status is out of date.' });
  await stale.waitFor();

  step('accepting the last node brings the status back');
  await listed(3);
  await acceptNode(3);
  await page.getByRole('heading', { name: /The cluster is unavailable/ }).waitFor();
  await notice.waitFor({ state: 'detached' });
}, { expected: [/net::ERR_/, /status of (401|404|502|503|504)/] });
