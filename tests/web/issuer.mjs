/** Logging in by an issuer: with a name that is taken, as its holder who links the two, and as somebody new. */
import { ask, check, given, signUp, step, tell } from './page.mjs';

const byIssuer = (page) => page.getByRole('button', { name: 'Log in with 127.0.0.1' });

async function logOut(page) {
  await page.locator('.you').click();
  await page.getByRole('button', { name: 'Log out' }).click();
}

tell(
  async (page, browser) => {
    await page.goto(given.urls[0]);
    await signUp(page);
    await logOut(page);

    step('the name is taken');
    await byIssuer(page).click();
    await page.getByText('An account with your username already exists').waitFor();
    check(!page.url().includes('code'), `the address tells ${page.url()}`);
    await page.screenshot({ path: `${given.pictures}/issuer-taken.png` });

    step('its holder links the two');
    await page.getByLabel('Username').fill('ann');
    await page.getByLabel('Password').fill('correct horse battery');
    await page.getByRole('button', { name: 'Log in', exact: true }).click();
    await page.locator('.you').click();
    await page.getByRole('button', { name: 'Link', exact: true }).click();
    await page.getByText('You can log in with 127.0.0.1').waitFor();
    await logOut(page);
    await byIssuer(page).click();
    await page.locator('.you', { hasText: 'ann' }).waitFor();
    await logOut(page);

    step('somebody new, who sets a password');
    await ask('lets-in', '2', 'eve');
    await page.getByLabel('Stay signed in').check();
    await byIssuer(page).click();
    await page.locator('.you', { hasText: 'eve' }).waitFor();
    // What a browser does when it quits.
    await browser.clearCookies();
    await page.reload();
    await page.locator('.you', { hasText: 'eve' }).click();
    await page.getByRole('button', { name: 'Change password' }).click();
    await page.getByLabel('New password').fill('another horse battery');
    await page.getByRole('button', { name: 'Change', exact: true }).click();
    await page.getByText('Password changed').waitFor();
    const told = await page.evaluate(() => JSON.stringify([location.href, document.cookie, history.length]));
    check(!/code|ringmaster-sign-in/.test(told), `a script can read ${told}`);
    await page.screenshot({ path: `${given.pictures}/issuer.png` });
  },
  // The browser says so of every answer that is no success.
  { expected: [/status of 409/] },
);
