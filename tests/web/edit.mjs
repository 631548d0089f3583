/** Markdown, the text editor, large downloads, names and the trash. */
import { mkdirSync, readFileSync, truncateSync, utimesSync, writeFileSync } from 'node:fs';
import { AXE, PASSWORD, ask, check, drop, given, menu, row, signUp, step, tell, until } from './page.mjs';

const WIDE = { width: 1280, height: 800 };
const NARROW = { width: 390, height: 780 };
const DOCX = 'application/vnd.openxmlformats-officedocument.wordprocessingml.document';
const PICTURE = '<svg xmlns="http://www.w3.org/2000/svg" width="240" height="60"><rect width="240" height="60" fill="#7aa"/></svg>';
/** With names of 200 bytes, their list is longer than any URL that a node accepts. */
const SELECTED = 400;

const GUIDE = `# House guide

Some *emphasis*, **bold**, ~~old~~, \`a &amp; b\` and &copy; &notit; &#38;#35; signs. See [the end](#the-end), [notes](../notes%20%231.txt),
[missing](nothing.md), [site](https://example.invalid/?a=1&amp;b=2) and <ann@example.invalid>.

| Room | Keys |
|---|--:|
| Cellar | 2 |

- [x] water the plants
- [ ] feed the cat

3. third
4. fourth

> A quotation

\`\`\`sh
echo "<b>code</b>"
\`\`\`

![plan](img/plan.svg) ![tracker](https://example.invalid/t.png) ![other](//example.invalid/t.png) [![badge](https://example.invalid/b.png)](https://example.invalid/ci)

<script>window.ran = true</script>

<img src=x onerror="window.ran = true"> [one](javascript:window.ran=true) [two](jav&#x61;script&colon;window.ran=true) [three](data:text/html,x)

## The end
${'\nMore text.\n'.repeat(20)}`;

/** A client of the HTTP API, for what happens outside the page. */
async function client(username) {
  const login = await fetch(`${given.urls[0]}/login`, { method: 'POST', body: JSON.stringify({ username, password: PASSWORD }) });
  const { token } = await login.json();
  const call = async (method, path, query, body, headers) => {
    const response = await fetch(`${given.urls[0]}${path}?${new URLSearchParams(query)}`, { method, body, headers: { Authorization: `Bearer ${token}`, ...headers } });
    if (!response.ok) throw new Error(`${method} ${path}: ${await response.text()}`);
    return response;
  };
  return {
    put: (path, body, type = 'text/plain') => call('PUT', '/write', { path, replace: true }, body, { 'Content-Type': type }),
    read: async (path) => Buffer.from(await (await call('GET', '/read', { path })).arrayBuffer()).toString(),
    get: async (path, query) => (await call('GET', path, query)).json(),
    post: async (path, json) => JSON.parse((await (await call('POST', path, {}, JSON.stringify(json))).text()) || 'null'),
  };
}

function same(found, wanted) {
  check(JSON.stringify(found) === JSON.stringify(wanted), `expected ${JSON.stringify(wanted)}, found ${JSON.stringify(found)}`);
}

/** The names in the central directory of a zip archive. */
function namesIn(zip) {
  const names = [];
  for (let at = zip.indexOf('PK\x01\x02'); at >= 0; at = zip.indexOf('PK\x01\x02', at + 46)) names.push(zip.toString('utf8', at + 46, at + 46 + zip.readUInt16LE(at + 28)));
  return names;
}

tell(async (page, browser) => {
  const button = (name) => page.getByRole('button', { name, exact: true });
  const editor = page.locator('dialog.editor');
  const area = page.getByRole('textbox', { name: 'File content' });
  const alert = (text) => page.getByRole('alert').filter({ hasText: text }).waitFor();
  const saved = (text = 'Saved') => editor.getByRole('status').getByText(text, { exact: true }).waitFor();
  const closeEditor = async () => {
    await editor.getByRole('button', { name: 'Close' }).click();
    await editor.waitFor({ state: 'detached' });
  };
  const visit = async (place) => {
    await page.goto(`${given.urls[0]}/#/${place}`);
    await page.reload();
  };
  const view = async (name) => {
    if (await page.locator('dialog.viewer').count()) await page.keyboard.press('Escape');
    await page.getByRole('link', { name, exact: true }).click();
  };
  const look = async (name) => {
    await page.evaluate(readFileSync(AXE, 'utf8'));
    for (const [size, colorScheme] of [[NARROW, 'light'], [NARROW, 'dark'], [WIDE, 'dark'], [WIDE, 'light']]) {
      await page.setViewportSize(size);
      await page.emulateMedia({ colorScheme, reducedMotion: 'reduce' });
      await page.screenshot({ path: `${given.pictures}/${name}-${size === WIDE ? 'wide' : 'narrow'}-${colorScheme}.png`, animations: 'disabled' });
      const { violations } = await page.evaluate(() => window.axe.run(document, { resultTypes: ['violations'] }));
      same(violations.filter(({ impact }) => ['serious', 'critical'].includes(impact)).map(({ id, nodes }) => `${name}: ${id}: ${nodes[0].html}`), []);
      const isWider = () => [document.documentElement, ...document.querySelectorAll('dialog')].some((part) => part.scrollWidth > innerWidth);
      check(!(await page.evaluate(isWider)), `${name} is wider than the screen`);
    }
  };
  const foreign = [];
  await browser.route((url) => url.origin !== given.urls[0], (route) => {
    foreign.push(route.request().url());
    return route.abort();
  });

  await signUp(page);
  await ask('admin', 'ann');
  const ann = await client('ann');

  step('Markdown is rendered, and nothing in it runs or loads from elsewhere');
  await ann.put('/Docs/guide.md', GUIDE, 'application/octet-stream');
  await ann.put('/Docs/img/plan.svg', PICTURE, 'image/svg+xml');
  await ann.put('/notes #1.txt', 'the notes');
  await ann.put('/Docs/deep.md', `${'> '.repeat(100)}deep`);
  await ann.put('/Docs/many.md', '- a\n'.repeat(50_000));
  await ann.put('/Docs/slow.md', 'slow');
  await ann.put('/Docs/report.docx', 'PK\x03\x04', DOCX);
  await visit('files/Docs');
  await view('guide.md');
  const article = page.locator('article.markdown');
  await article.getByRole('heading', { name: 'House guide' }).waitFor();
  await until('the picture is shown', () => article.getByRole('img', { name: 'plan' }).evaluate((image) => image.naturalWidth === 240));
  same(await article.getByRole('cell').allTextContents(), ['Cellar', '2']);
  same(await article.getByRole('checkbox').evaluateAll((boxes) => boxes.map((box) => box.checked)), [true, false]);
  same(await article.locator('pre').allTextContents(), ['echo "<b>code</b>"', '<script>window.ran = true</script>']);
  same(await article.getByRole('link', { name: /^(one|two|three)$/ }).count(), 0);
  await article.getByText('a &amp; b and © &notit; &#35; signs').waitFor();
  same(await article.locator('a:not([href^="#"])').evaluateAll((links) => links.map((link) => link.href)), [
    'https://example.invalid/?a=1&b=2', 'mailto:ann@example.invalid', 'https://example.invalid/t.png', 'https://example.invalid/t.png', 'https://example.invalid/ci',
  ]);
  same([await article.locator('img, script, b').count(), await page.evaluate(() => 'ran' in window), foreign], [1, false, []]);
  await look('markdown');
  await article.getByRole('link', { name: 'the end' }).click();
  check(await page.locator('.page-of-text').evaluate((sheet) => sheet.scrollTop > 0), 'the link to a heading does not scroll');
  await article.getByRole('link', { name: 'missing' }).click();
  await alert('not found');
  await button('Source').click();
  await page.getByText('# House guide').waitFor();
  await button('Source').click();
  await article.getByRole('link', { name: 'notes' }).click();
  await page.getByText('the notes').waitFor();

  step('Markdown beyond the limits is shown as source');
  // A worker that never finishes one text stands for any input that makes the parser slow.
  await browser.route('**/web/markdown/tree.js', async (route) => {
    const response = await route.fetch();
    await route.fulfill({ response, body: (await response.text()).replace('let count = 0;', "let count = 0; while (text === 'slow');") });
  });
  await visit('files/Docs');
  for (const name of ['deep.md', 'many.md', 'slow.md']) {
    await view(name);
    await alert('too long or too complex');
  }
  await view('guide.md');
  await article.getByRole('heading', { name: 'House guide' }).waitFor();
  await view('report.docx');
  await page.locator('.no-preview').waitFor();
  same(await button('Edit').count(), 0);

  step('a new file');
  await visit('files');
  await button('New text file').click();
  for (const [name, message] of [['a/b.txt', 'cannot contain a slash'], ['..', 'reserved'], ['notes #1.txt', '“notes #1.txt” already exists']]) {
    await page.getByRole('dialog').getByLabel('Name').fill(name);
    await button('Create').click();
    await alert(message);
  }
  await page.getByRole('dialog').getByLabel('Name').fill('todo');
  await button('Create').click();
  await area.waitFor();
  await page.keyboard.type('milk\nKäse');
  await look('editor');
  await page.keyboard.press('Control+s');
  await saved();
  same(await ann.read('/todo'), 'milk\nKäse');

  step('unsaved text is not lost by leaving');
  await page.keyboard.type('!');
  const warned = page.waitForEvent('dialog');
  await page.evaluate(() => setTimeout(() => location.reload()));
  same((await warned).type(), 'beforeunload');
  await (await warned).dismiss();
  await page.evaluate(() => location.assign('#/trash'));
  for (let times = 0; times < 3; times += 1) {
    await page.keyboard.press('Escape');
    await button('Keep editing').click();
  }
  same(await area.inputValue(), 'milk\nKäse!');
  await page.keyboard.press('Escape');
  await page.getByRole('dialog', { name: 'Unsaved changes' }).getByRole('button', { name: 'Save' }).click();
  await editor.waitFor({ state: 'detached' });
  same(await ann.read('/todo'), 'milk\nKäse!');

  step('a save keeps line endings, the byte order mark, the media type and properties');
  const formats = [
    ['windows.csv', '\ufeffa\r\nb\r\n', 'a\nnew\nb\n', '\ufeffa\r\nnew\r\nb\r\n'],
    ['stray.txt', 'a\rb\nc\nd\n', 'a\n\nb\nc\nd\n', 'a\r\rb\nc\nd\n'],
    ['mac.txt', 'a\rb', 'a\nb\nc', 'a\rb\rc'],
    ['mixed.txt', 'a\r\nb\nc\r\nd\ne\n', 'new\na\nc\nd\ne\n', 'new\na\r\nc\r\nd\ne\n'],
  ];
  for (const [name, before] of formats) await ann.put(`/${name}`, before, 'text/x-own; charset=utf-8');
  await ann.post('/properties', { path: '/windows.csv', set: [{ name: 'colour', value: 'red' }] });
  await visit('files');
  for (const [name, , typed, after] of formats) {
    await menu(page, name, 'Edit');
    await area.fill(typed);
    await button('Save').click();
    await saved();
    same(await ann.read(`/${name}`), after);
    await closeEditor();
  }
  same((await ann.get('/stat', { path: '/windows.csv' })).content_type, 'text/x-own; charset=utf-8');
  same((await ann.get('/properties', { path: '/windows.csv' })).properties, [{ name: 'colour', value: 'red' }]);

  step('a conflict: reload, overwrite, save as a copy');
  await view('todo');
  await button('Edit').click();
  const conflict = async (round) => {
    await area.fill(`milk\nmine ${round}\n`);
    await ann.put('/todo', `milk\ntheirs ${round}\n`);
    await page.keyboard.press('Control+s');
    await page.locator('.changes').waitFor();
    same([await page.locator('del').textContent(), await page.locator('ins').textContent()], [`theirs ${round}\n`, `mine ${round}\n`]);
    same(await ann.read('/todo'), `milk\ntheirs ${round}\n`);
  };
  await conflict(1);
  await look('conflict');
  await button('Discard mine and reload').click();
  await saved();
  same(await area.inputValue(), 'milk\ntheirs 1\n');
  await conflict(2);
  await ann.put('/todo', 'changed again');
  await button('Overwrite').click();
  await page.locator('del').getByText('changed again').waitFor();
  await button('Overwrite').click();
  await saved();
  same(await ann.read('/todo'), 'milk\nmine 2\n');
  await conflict(3);
  await button('Save as a copy').click();
  await saved('Saved as /todo (2)');
  same([await ann.read('/todo'), await ann.read('/todo (2)')], ['milk\ntheirs 3\n', 'milk\nmine 3\n']);

  step('a save that fails keeps the text');
  await area.fill('é'.repeat(500_001));
  await button('Save').click();
  await alert(/limit of 1\sMB/);
  await area.fill('rescued');
  const { lock_token } = await ann.post('/lock', { path: '/todo (2)' });
  await button('Save').click();
  await alert('is locked');
  await ann.post('/unlock', { lock_token });
  await ann.post('/delete', { path: '/todo (2)' });
  await button('Save').click();
  await alert('was deleted');
  await look('editor-error');
  await button('Save as a copy').click();
  await saved('Saved as /todo (3)');
  same(await ann.read('/todo (3)'), 'rescued');

  step('unsaved text outlasts the session');
  await area.fill('after the login');
  await ann.post('/sessions/end', { others: true });
  await page.keyboard.press('Control+s');
  await page.locator('input[name=username]').fill('ann');
  await page.locator('input[name=password]').fill(PASSWORD);
  await page.keyboard.press('Enter');
  await page.locator('dialog.viewer:not(.editor)').waitFor({ state: 'attached' });
  await button('Save').click();
  await saved();
  same(await ann.read('/todo (3)'), 'after the login');
  await closeEditor();
  await button('Edit').waitFor();

  step('files that cannot be edited');
  await ann.put('/No/latin.txt', Buffer.from('Käse', 'latin1'));
  await ann.put('/No/wide.txt', Buffer.from('text', 'utf16le'));
  await ann.put('/No/declared.txt', 'text', 'text/plain; charset=iso-8859-1');
  await ann.put('/No/large.txt', 'line\n'.repeat(200_001));
  await ann.put('/No/locked.txt', 'text');
  await ann.post('/lock', { path: '/No/locked.txt', ttl_ms: 3_600_000 });
  await visit('files/No');
  for (const [name, message] of [['latin', 'not UTF-8'], ['wide', 'not UTF-8'], ['declared', 'not UTF-8'], ['locked', 'locked by ann'], ['large', /larger than 1\sMB/]]) {
    await view(`${name}.txt`);
    await button('Edit').click();
    await alert(message);
  }

  step('names, and the modification time of uploads');
  await visit('files');
  for (const [name, message] of [['2025/26.txt', 'cannot contain a slash'], ['todo', '“todo” already exists']]) {
    await menu(page, 'mac.txt', 'Rename');
    await page.getByRole('textbox', { name: 'Rename' }).fill(name);
    await page.keyboard.press('Enter');
    await alert(message);
  }
  await visit('files');
  await button('New folder').click();
  await page.getByRole('dialog').getByLabel('Name').fill('2025/26');
  await button('Create').click();
  await alert('cannot contain a slash');
  await page.keyboard.press('Escape');
  check(!(await ann.get('/list', {})).files.some(({ path }) => path === '/2025'), 'a slash in a name made a folder');
  const taken = new Date('2019-07-14T12:00:00.250Z');
  mkdirSync(`${given.folder}/old`);
  // The larger one is uploaded in slices.
  const uploads = [['small.bin', 10], ['large.bin', 17 * 1024 * 1024]].map(([name, size]) => {
    const path = `${given.folder}/old/${name}`;
    writeFileSync(path, '');
    truncateSync(path, size);
    utimesSync(path, taken, taken);
    return path;
  });
  const slice = new Promise((held) => page.route('**/uploads/*', (route) => (route.request().method() === 'PATCH' ? held(route) : route.continue())));
  await drop(page, uploads);
  const held = await slice;
  const tab = await browser.newPage();
  await tab.goto(given.urls[0]);
  const interrupted = await tab.evaluate(async () => {
    const { lookForBegun, waiting } = await import('/web/uploads/begun.js');
    await lookForBegun();
    return waiting.get();
  });
  check(interrupted.length === 0, 'another tab takes a running upload for an interrupted one');
  await tab.close();
  await held.continue();
  await page.unroute('**/uploads/*');
  for (const name of ['small.bin', 'large.bin']) {
    await row(page, name).waitFor();
    same(new Date((await ann.get('/stat', { path: `/${name}` })).mtime), taken);
  }
  await menu(page, 'small.bin', 'Details');
  await page.locator('.facts').getByText(/Jul 1[45], 2019/).waitFor();

  step('a large selection is downloaded, and a failure is shown');
  const names = Array.from({ length: SELECTED + 1 }, (_, at) => `${at} `.padEnd(200, 'x'));
  for (let at = 0; at < names.length; at += 50) await Promise.all(names.slice(at, at + 50).map((name) => ann.put(`/Many/${name}`, '')));
  await visit('files/Many');
  await page.getByRole('checkbox', { name: 'Select all' }).check();
  await row(page, names[3]).getByRole('checkbox').click();
  const download = page.getByRole('toolbar').getByRole('button', { name: 'Download' });
  const [archive] = await Promise.all([page.waitForEvent('download'), download.click()]);
  check(archive.url().length < 1000, `the URL has ${archive.url().length} bytes`);
  same(namesIn(readFileSync(await archive.path())).sort(), names.filter((name) => name !== names[3]).sort());
  // The selection changes between the ticket and the download.
  await page.route('**/zip?*', async (route) => {
    await ann.post('/delete', { path: `/Many/${names[5]}` });
    await route.continue();
  }, { times: 1 });
  await download.click();
  await alert('start the download again');

  step('several items in the trash');
  for (const path of ['/Docs/img/plan.svg', '/Docs', '/mac.txt']) await ann.post('/delete', { path, recursive: true });
  await visit('trash');
  for (const name of ['plan.svg', 'Docs']) await page.getByRole('checkbox', { name: `Select ${name}` }).check();
  await look('trash-selection');
  await button('Restore 2 selected').click();
  await page.getByText('Restored 2 items.').waitFor();
  same([await ann.read('/Docs/img/plan.svg'), await ann.read('/Docs/guide.md')], [PICTURE, GUIDE]);
  for (const name of ['mac.txt', 'todo (2)']) await page.getByRole('checkbox', { name: `Select ${name}` }).check();
  await button('Delete 2 selected permanently').click();
  await page.getByRole('dialog').locator('button.danger').click();
  await until('one item is left', async () => (await page.locator('.trash li').count()) === 1);
  same((await ann.get('/trash', {})).entries.map(({ path }) => path), [`/Many/${names[5]}`]);

  step('files of another user');
  await ann.post('/signup', { username: 'bob', password: PASSWORD });
  const bob = await client('bob');
  for (const path of ['/Read/a.txt', '/Write/b.txt', '/Write/NoTrash/c.txt', '/Private/d.txt']) await bob.put(path, 'text');
  await bob.post('/retention', { path: '/Write/NoTrash', trash_ms: 0 });
  for (const [path, permission] of [['/Read', 'read'], ['/Write', 'write'], ['/Private/d.txt', 'write']]) await bob.post('/share', { path, username: 'ann', permission });
  await visit('from/bob/Read');
  await view('a.txt');
  await button('Edit').click();
  await alert('read-only. Ask bob');
  await visit('from/bob/Write');
  await menu(page, 'b.txt', 'Delete');
  await page.getByText('Moved b.txt to bob’s trash.').waitFor();
  await visit('from/bob/Write/NoTrash');
  await menu(page, 'c.txt', 'Delete');
  await page.getByText('Permanently deleted c.txt.').waitFor();
  await visit('shared');
  await view('d.txt');
  await button('Edit').click();
  await area.fill('by ann');
  await bob.post('/share', { path: '/Private/d.txt', username: 'ann', permission: 'read' });
  await button('Save').click();
  await alert('no longer have permission');
  await button('Save as a copy').click();
  await saved('Saved as /d.txt');
  same([await ann.read('/d.txt'), await bob.read('/Private/d.txt')], ['by ann', 'text']);
}, { expected: [/status of (400|401|403|404|409|412|423)/] });
