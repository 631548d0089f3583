/** Every page and main dialog, light and dark, wide and narrow: checked with axe-core, and saved as a screenshot. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { AXE, PASSWORD, api, ask, check, drop, given, menu, row, signUp, step, tell, until } from './page.mjs';

const NAMES = ['Budget 2026.csv', 'House rules.md', 'Letter to the landlord.txt'];
const WIDE = { width: 1280, height: 800 };
const NARROW = { width: 390, height: 780 };

const PHOTOS = ['Alps', 'Autumn', 'Bay', 'Dawn', 'Desert', 'Dusk', 'Fjord', 'Forest', 'Glacier', 'Harbour', 'Lake', 'Meadow', 'Moonrise', 'Sunset', 'Valley'];
const RULES = '# House rules\n\nLeave it as you found it.\n\n- [x] Water the plants\n- [ ] Lock the shed\n\n| Day | Bins |\n|---|---|\n| Monday | Paper |\n| Friday | Glass |\n';
/** Findings of a lower impact than "serious" that are failures all the same. */
const STRICT = ['empty-table-header', 'landmark-no-duplicate-contentinfo', 'landmark-no-duplicate-banner'];

/** Runs in the browser. Paints a landscape, and returns it as a JPEG in base64. */
function landscape(seed) {
  const [sky, glow, land] = [[205, 190, 215], [25, 45, 15], [195, 170, 190], [260, 25, 280], [200, 40, 28], [245, 335, 250], [210, 200, 175], [185, 70, 140]][seed % 8];
  const canvas = Object.assign(document.createElement('canvas'), { width: 1200, height: 900 });
  const pen = canvas.getContext('2d');
  const gradient = pen.createLinearGradient(0, 0, 0, 600);
  gradient.addColorStop(0, `hsl(${sky} 58% ${52 + (seed % 3) * 7}%)`);
  gradient.addColorStop(1, `hsl(${glow} 85% 85%)`);
  pen.fillStyle = gradient;
  pen.fillRect(0, 0, 1200, 900);
  pen.fillStyle = `hsl(${glow} 100% 96%)`;
  pen.arc(250 + ((seed * 277) % 700), 200 + ((seed * 53) % 160), 60, 0, 7);
  pen.fill();
  for (let ridge = 0; ridge < 5; ridge += 1) {
    const wave = (x, length) => Math.sin(x / length + seed * 2.3 + ridge * 4.1 + length);
    pen.beginPath();
    pen.moveTo(0, 900);
    for (let x = 0; x <= 1200; x += 4) pen.lineTo(x, 450 + ridge * 90 + wave(x, 210) * 55 + (wave(x, 67) * 22 + wave(x, 19) * 5) * (seed % 3) * (1 - ridge / 5));
    pen.lineTo(1200, 900);
    pen.fillStyle = `hsl(${land} ${30 + ridge * 4}% ${68 - ridge * 12}%)`;
    pen.fill();
  }
  return canvas.toDataURL('image/jpeg', 0.85).split(',')[1];
}

/** What makes the page wider than the screen. */
function outside() {
  const wider = document.documentElement.scrollWidth - innerWidth;
  const reaches = [...document.querySelectorAll('body *')].filter((part) => part.getBoundingClientRect().right > innerWidth);
  return wider > 0 && `${wider} pixels are beside the screen, of ${reaches.map((part) => `${part.tagName}.${part.getAttribute('class')}`).join(' ')}`;
}

const findings = [];

/** Waits until the page is laid out for its size, and its visible images have loaded. */
const settle = (page) =>
  page.evaluate(async () => {
    await new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)));
    await Promise.allSettled([...document.images].filter((image) => image.loading !== 'lazy').map((image) => image.decode()));
  });

/** `below` is a part of the page to scroll to. */
async function look(page, name, sizes = [WIDE, NARROW], below = null) {
  for (const size of sizes) {
    await page.setViewportSize(size);
    await below?.scrollIntoViewIfNeeded();
    for (const colorScheme of ['light', 'dark']) {
      await page.emulateMedia({ colorScheme, reducedMotion: 'reduce' });
      await settle(page);
      const kind = `${name}-${size === WIDE ? 'wide' : 'narrow'}-${colorScheme}`;
      await page.screenshot({ path: `${given.pictures}/${kind}.png`, animations: 'disabled' });
      // The markup is the same in both themes, so the second run checks the colours only.
      const runOnly = colorScheme === 'dark' ? ['color-contrast', 'link-in-text-block'] : undefined;
      const violations = await page.evaluate(async (only) => (await window.axe.run(document, { resultTypes: ['violations'], runOnly: only })).violations, runOnly);
      for (const { id, impact, help, nodes } of violations) {
        if (['serious', 'critical'].includes(impact) || STRICT.includes(id)) findings.push(`${kind}: ${id}: ${help}: ${nodes.map(({ html }) => html.slice(0, 160)).join('\n  ')}`);
      }
    }
    const beside = await page.evaluate(outside);
    if (beside) findings.push(`${name}: ${beside}`);
  }
  await page.setViewportSize(WIDE);
  await settle(page);
}

/** Looks at the dialog that has just been opened, and closes it. */
async function lookAtDialog(page, name) {
  const dialog = page.locator('dialog[open]');
  await dialog.waitFor();
  await look(page, name);
  await page.keyboard.press('Escape');
  await dialog.waitFor({ state: 'detached' });
}

const press = (page, name) => page.getByRole('button', { name, exact: true }).click();
const post = (page, path, json) => api(page, path, { method: 'POST', json });

async function visit(page, name, heading) {
  await page.goto(`${given.urls[0]}/#/${name}`);
  await page.getByRole('heading', { name: heading, level: 1 }).waitFor();
  await page.locator('[aria-busy="true"]').waitFor({ state: 'detached' });
}

async function populate(page) {
  const folder = `${given.folder}/files`;
  for (const name of ['Photos', 'Letters', 'Recordings']) mkdirSync(`${folder}/${name}`, { recursive: true });
  for (const name of [...NAMES, 'Old notes.txt']) writeFileSync(`${folder}/${name}`, name.endsWith('.md') ? RULES : `${name}\n`.repeat(20));
  for (const [at, name] of PHOTOS.entries()) writeFileSync(`${folder}/Photos/${name}.jpg`, await page.evaluate(landscape, at), 'base64');
  await drop(page, ['Photos', 'Letters', 'Recordings', 'Old notes.txt', ...NAMES].map((name) => `${folder}/${name}`));
  await page.getByText(`${PHOTOS.length + NAMES.length + 1} files uploaded`).waitFor();
  await look(page, 'uploads');
  await page.getByRole('region', { name: 'Uploads' }).getByRole('button', { name: 'Close' }).click();
  await post(page, '/admin/users', { username: 'bob' });
  await post(page, '/admin/groups', { name: 'family' });
  for (const username of ['ann', 'bob']) await post(page, '/groups/members', { group: 'family', username });
  await post(page, '/share', { path: '/Letters', username: 'bob', permission: 'write' });
  await post(page, '/share', { path: '/Letters', username: 'family', permission: 'read' });
  await post(page, '/lock', { path: '/Budget 2026.csv', ttl_ms: 3_600_000 });
  await post(page, '/delete', { file_id: (await api(page, '/stat?path=/Old notes.txt')).file_id });
  const links = {
    folder: await post(page, '/keys', { name: 'link: Photos', path: '/Photos', permission: 'read' }),
    file: await post(page, '/keys', { name: 'link: Lake.jpg', path: '/Photos/Lake.jpg', permission: 'read' }),
    locked: await post(page, '/keys', { name: 'link: Letters', path: '/Letters', permission: 'read', password: PASSWORD, expires_at: new Date(Date.now() + 604_800_000).toISOString() }),
    upload: await post(page, '/links/upload', { name: 'upload link: Recordings', path: '/Recordings' }),
  };
  await page.reload();
  await row(page, 'House rules.md').waitFor();
  return links;
}

async function files(page) {
  await look(page, 'files');
  await menu(page, 'Budget 2026.csv', 'Details');
  await page.getByRole('heading', { name: 'Versions' }).waitFor();
  await look(page, 'details');
  await page.reload();
  await row(page, 'Letters').getByRole('button', { name: 'Actions for Letters' }).click();
  await look(page, 'menu', [WIDE]);
  await page.getByRole('menuitem', { name: 'Share' }).click();
  await page.getByRole('combobox', { name: 'Permission for bob' }).waitFor();
  await lookAtDialog(page, 'share');
  await menu(page, 'House rules.md', 'Move');
  await lookAtDialog(page, 'move');
  await page.getByRole('link', { name: 'House rules.md' }).click();
  await page.getByRole('cell', { name: 'Monday' }).waitFor();
  await lookAtDialog(page, 'text');
  await menu(page, 'House rules.md', 'Edit');
  await page.getByLabel('File content').waitFor();
  await lookAtDialog(page, 'text-editor');
  await visit(page, 'files/Photos', 'Photos');
  await press(page, 'Switch to grid view');
  await until('the thumbnails have loaded', async () => (await page.locator('main img').evaluateAll((images) => images.filter((image) => image.naturalWidth > 0).length)) >= PHOTOS.length);
  await look(page, 'photos');
  await page.getByRole('link', { name: 'Lake.jpg' }).click();
  await page.getByRole('dialog').getByRole('img', { name: 'Lake.jpg' }).waitFor();
  await lookAtDialog(page, 'picture');
}

async function otherPages(page) {
  for (const [name, heading] of [['shared', 'Shared'], ['trash', 'Trash'], ['cluster', 'All systems healthy.'], ['cluster/policy', 'Settings'], ['cluster/audit', 'Audit log'], ['api', 'API reference'], ['cluster/users', 'Users']]) {
    await visit(page, name, heading);
    await page.waitForTimeout(300);
    await look(page, name.replace('/', '-'));
    if (name === 'cluster') await look(page, 'cluster-servers', [WIDE, NARROW], page.locator('.servers table'));
  }
  await press(page, 'Create invitation');
  await lookAtDialog(page, 'invitation');
  await press(page, 'Actions for bob');
  await page.getByRole('menuitem', { name: 'Remove user' }).click();
  await lookAtDialog(page, 'remove-user');
  await visit(page, 'you', 'ann');
  await page.getByText('upload-only link to /Recordings').waitFor();
  await look(page, 'you');
  await page.getByRole('button', { name: /members?, family/ }).click();
  await page.getByRole('combobox', { name: 'Role of bob' }).waitFor();
  await lookAtDialog(page, 'group');
  await press(page, 'Create key');
  await page.getByLabel('Name').fill('Laptop backup');
  await look(page, 'key');
  await press(page, 'Create');
  await page.getByLabel('S3 endpoint').waitFor();
  await lookAtDialog(page, 'key-made');

  step('German');
  await page.getByLabel('Language').selectOption('de');
  await page.getByRole('heading', { name: 'Darstellung' }).waitFor();
  await look(page, 'german-you', [NARROW]);
  await visit(page, 'cluster', 'Alle Systeme in Ordnung.');
  await look(page, 'german-cluster');
  await visit(page, 'cluster/policy', 'Einstellungen');
  await page.getByLabel('Registrierung').waitFor();
  await look(page, 'german-policy', [NARROW], page.getByRole('button', { name: 'Speichern' }));
}

tell(async (page) => {
  // The page's Content-Security-Policy blocks script tags, but not an init script.
  await page.addInitScript({ content: readFileSync(AXE, 'utf8') });

  step('login');
  await page.goto(given.urls[0]);
  await look(page, 'login');
  await press(page, 'Create an account');
  await look(page, 'signup');
  await signUp(page);
  await ask('admin', 'ann');
  await look(page, 'empty');

  step('files');
  const links = await populate(page);
  await files(page);

  step('the other pages');
  await otherPages(page);

  step('public links');
  for (const [kind, { link }] of Object.entries(links)) {
    await page.goto(given.urls[0] + link);
    await look(page, `public-${kind}`);
  }
  check(findings.length === 0, `\n${findings.join('\n')}`);
}, { expected: [/status of 401/] });
