/** The grid, thumbnails, long listings and the search of subfolders. */
import { readFileSync } from 'node:fs';
import { AXE, ask, check, given, row, signUp, step, tell, until } from './page.mjs';

const PHOTOS = 5000;
/** The script stops at three places. A screen and its margin have at most 8 lines of 8 tiles. */
const FEW = 3 * 8 * 8;
const photo = (number) => `photo ${number}.jpg`;

await tell(async (page) => {
  await page.addInitScript({ content: readFileSync(AXE, 'utf8') });
  await signUp(page);
  await ask('admin', 'ann');
  const token = await page.evaluate(async () => (await import('/web/calls/call.js')).bearer.get());
  const send = async (method, path, body, headers = {}) => {
    const response = await fetch(given.urls[0] + path, { method, body, headers: { Authorization: `Bearer ${token}`, ...headers } });
    const text = await response.text();
    // On a busy machine a node sheds load, and has then done nothing.
    if (response.status === 503) return send(method, path, body, headers);
    check(response.ok, `${path}: ${text}`);
  };
  const write = (path, bytes, headers) => send('PUT', `/write?path=${encodeURIComponent(path)}`, bytes, headers);
  const picture = async (hue, type = 'image/jpeg') =>
    Buffer.from(await page.evaluate(([hue, type]) => {
      const canvas = Object.assign(document.createElement('canvas'), { width: 600, height: 400 });
      const pen = canvas.getContext('2d');
      for (const [top, light] of [[0, 78], [230, 38], [320, 52]]) {
        pen.fillStyle = `hsl(${hue + top / 5} 45% ${light}%)`;
        pen.fillRect(0, top, 600, 400);
      }
      return canvas.toDataURL(type, 0.8).split(',')[1];
    }, [hue, type]), 'base64');
  const link = (name) => page.getByRole('link', { name, exact: true });
  const rows = page.locator('table.listing tbody tr');
  const focused = (name) =>
    until(`${name} has the focus and is in view`, () => page.evaluate((name) => {
      const { top, bottom } = document.activeElement.getBoundingClientRect();
      return document.activeElement.ariaLabel === name && top >= 0 && bottom <= innerHeight;
    }, name));
  const look = async (name) => {
    for (const [size, width, height] of [['narrow', 390, 844], ['wide', 1280, 800]]) {
      await page.setViewportSize({ width, height });
      for (const colorScheme of ['dark', 'light']) {
        await page.emulateMedia({ colorScheme, reducedMotion: 'reduce' });
        await page.waitForFunction(() => getComputedStyle(document.querySelector('.stem')).color === getComputedStyle(document.documentElement).color && document.getAnimations().length === 0);
        await page.screenshot({ path: `${given.pictures}/${name}-${size}-${colorScheme}.png` });
        const { violations } = await page.evaluate(() => window.axe.run(document, { resultTypes: ['violations'] }));
        const serious = violations.filter(({ impact }) => ['serious', 'critical'].includes(impact));
        check(serious.length === 0, `${name}, ${size}: ${serious.map(({ id, nodes }) => `${id} ${nodes[0].html}`)}`);
      }
      check(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name}, ${size}: the page scrolls sideways`);
    }
  };
  const requested = [];
  page.on('request', (request) => request.url().includes('/thumbnail?') && requested.push(request.url()));

  step('files without a media type get thumbnails, and bad images get an icon');
  await write('/Trip/Beach.jpg', await picture(190), { 'X-OC-Mtime': '1560000000' });
  await write('/Trip/A very long name for a picture of the forest.webp', await picture(90, 'image/webp'));
  await write('/Trip/Day 2/Cafe\u0301 at the beach.jpg', await picture(20));
  await write('/Trip/Day 2/<b>beach<i>/beach list.txt', 'towel');
  await write('/Trip/Damaged.jpg', (await picture(0)).subarray(0, 30));
  await write('/Trip/Huge.gif', Buffer.from('GIF89a\xff\xff\xff\xff\x80\0\0\0\0\0\xff\xff\xff,\0\0\0\0\x01\0\x01\0\0\x02\x02\x44\x01\0;', 'latin1'));
  await write('/Trip/Notes.txt', 'sun');
  await page.goto(`${given.urls[0]}/#/files/Trip`);
  await row(page, 'Beach.jpg').getByText('2019').waitFor();
  await page.locator('th.time button').click();
  await until('the oldest file is last', async () => (await rows.last().textContent()).includes('Beach.jpg'));
  await page.locator('th.name button').click();
  check(requested.length === 0, 'the list requests thumbnails');
  const refusals = Promise.all([400, 413].map((status) => page.waitForResponse((response) => response.status() === status)));
  await page.getByRole('button', { name: 'Switch to grid view' }).click();
  await refusals;
  await until('two thumbnails are shown', () => page.evaluate(() => [...document.images].filter(({ naturalWidth }) => naturalWidth === 384).length === 2));
  for (const name of ['Damaged.jpg', 'Huge.gif']) await row(page, name).locator('.thumbnail .icon-image').waitFor();
  await row(page, 'Notes.txt').getByRole('checkbox').check();
  await look('grid');
  await page.reload();
  await row(page, 'Beach.jpg').locator('img').waitFor();
  await row(page, 'Beach.jpg').click();
  await page.getByRole('dialog', { name: 'Beach.jpg' }).locator('img').waitFor();
  await page.keyboard.press('Escape');

  step('search');
  const [field, bar] = [page.getByRole('searchbox'), page.locator('.search-bar')];
  await field.fill('BEACH');
  await until('the folder is filtered', async () => (await rows.count()) === 1);
  await field.press('Enter');
  await bar.getByText('4 matches.').waitFor();
  await row(page, 'beach list.txt').getByText('/Trip/Day 2/<b>beach<i>').waitFor();
  await row(page, 'Cafe\u0301 at the beach.jpg').locator('img').waitFor();
  await look('search-grid');
  await page.getByRole('button', { name: 'Switch to list view' }).click();
  await look('search');
  await link('beach list.txt').click();
  await page.getByRole('dialog').getByText('towel').waitFor();
  // The address works without the search.
  await page.reload();
  await page.getByRole('dialog').getByText('towel').waitFor();
  await page.keyboard.press('Escape');
  await field.fill('CAF\u00c9');
  await bar.getByRole('checkbox').check();
  await bar.getByText('1 match.').waitFor();
  await field.fill('beach');
  await bar.getByText('4 matches.').waitFor();
  const deleted = [];
  page.on('request', (request) => request.url().endsWith('/delete') && deleted.push(request.postData()));
  for (const name of ['<b>beach<i>', 'beach list.txt']) await row(page, name).getByRole('checkbox').check();
  await link('beach list.txt').press('Delete');
  await bar.getByText('2 matches.').waitFor();
  check(deleted.length === 1, `a file is deleted apart from its folder: ${deleted}`);

  step(`${PHOTOS} photos`);
  let made = 0;
  await Promise.all(Array.from({ length: 24 }, async () => {
    while (made < PHOTOS) {
      made += 1;
      await send('POST', '/copy', JSON.stringify({ path: '/Trip/Beach.jpg', to: `/Photos/${photo(made)}` }));
    }
  }));
  await page.goto(`${given.urls[0]}/#/files/Photos`);
  await link(photo(1)).press('End');
  await focused(photo(PHOTOS));
  await page.keyboard.press('ArrowUp');
  await focused(photo(PHOTOS - 1));
  await page.keyboard.press('Home');
  await focused(photo(1));

  requested.length = 0;
  const visibleTilesHavePictures = () =>
    until('every tile in view has its picture', () => page.evaluate(() => {
      const visible = [...document.querySelectorAll('.thumbnail')].filter((tile) => tile.getBoundingClientRect().bottom > 0 && tile.getBoundingClientRect().top < innerHeight);
      return visible.length >= 8 && visible.every((tile) => tile.querySelector('img')?.naturalWidth);
    }));
  await page.getByRole('button', { name: 'Switch to grid view' }).click();
  await visibleTilesHavePictures();
  await page.evaluate(() => scrollTo(0, document.documentElement.scrollHeight / 2));
  await visibleTilesHavePictures();
  const middle = Number((await rows.first().textContent()).match(/photo (\d+)/)[1]);
  check(Math.abs(middle - PHOTOS / 2) < 250, `the middle of the page is at photo ${middle}`);
  await page.evaluate(() => scrollTo(0, 0));
  await link(photo(1)).press('ArrowRight');
  await focused(photo(2));
  await page.keyboard.press('ArrowDown');
  const columns = await page.evaluate(() => getComputedStyle(document.querySelector('tbody')).gridTemplateColumns.split(' ').length);
  await focused(photo(2 + columns));
  await page.keyboard.press('Space');
  await page.keyboard.press('Shift+ArrowLeft');
  await page.getByText('2 selected').waitFor();
  await page.keyboard.press('End');
  await focused(photo(PHOTOS));
  await visibleTilesHavePictures();
  step(`${requested.length} thumbnails requested, ${await rows.count()} tiles in the document`);
  check(requested.length <= FEW && (await rows.count()) < 300, 'only tiles near the viewport are rendered and loaded');
  await page.keyboard.press('Control+a');
  await page.getByText('5,000 selected').waitFor();
  await page.keyboard.press('Escape');

  step('a search with too many hits, and one that never ends');
  await page.goto(`${given.urls[0]}/#/files/`);
  await link('Trip').waitFor();
  await field.fill('photo');
  await field.press('Enter');
  await bar.getByText('Only the first 1,000 matches are shown').waitFor();
  let pages = 0;
  await page.route('**/search?*', (route) => {
    pages += 1;
    return route.fulfill({ json: { files: [], next_cursor: `page-${pages}` } });
  });
  await field.fill('nothing');
  await bar.getByText('The results are incomplete').waitFor();
  check(pages === 40, `the search paused after ${pages} requests`);
  const resumed = page.waitForRequest(/cursor=page-40/);
  await bar.getByRole('button', { name: 'Continue searching' }).click();
  await resumed;
}, { expected: [/status of (400|413)/] });
