/** The settings of a bucket in the details, the marks on public items, and keys with the manage right. */
import { readFileSync } from 'node:fs';
import { AXE, api, check, given, menu, row, signUp, step, tell, until } from './page.mjs';

const PUBLIC = 'Public through the bucket policy or ACL';

tell(async (page) => {
  await page.addInitScript({ content: readFileSync(AXE, 'utf8') });
  await signUp(page);
  await api(page, '/mkdir', { method: 'POST', json: { path: '/photos/holiday' } });
  await page.reload();
  const [details, dialog] = [page.getByRole('complementary', { name: 'Details' }), page.getByRole('dialog')];
  const open = (name) => details.getByRole('button', { name, exact: true }).click();
  const save = () => dialog.getByRole('button', { name: 'Save' }).click();

  step('versioning is chosen from a list');
  await menu(page, 'photos', 'Details');
  await open('Versioning: Not set');
  await dialog.getByRole('combobox').selectOption('Enabled');
  await save();
  await details.getByRole('button', { name: 'Versioning: Enabled' }).waitFor();

  step('a bad document is refused and stays in the dialog');
  await open('CORS rules: Not set');
  for (const [text, error] of [['{', 'not valid JSON'], ['{"Rules": []}', 'unknown field']]) {
    await dialog.getByRole('textbox').fill(text);
    await save();
    await dialog.getByRole('alert').filter({ hasText: error }).waitFor();
    check((await dialog.getByRole('textbox').inputValue()) === text, 'the text was lost');
  }
  const { violations } = await page.evaluate(() => window.axe.run(document, { resultTypes: ['violations'] }));
  check(!violations.some(({ impact }) => ['serious', 'critical'].includes(impact)), JSON.stringify(violations));
  await dialog.getByRole('button', { name: 'Cancel' }).click();

  step('every example is accepted, and a public access block removes the mark');
  const badge = (name) => row(page, name).getByRole('img', { name: PUBLIC });
  const setExample = async (name) => {
    await open(`${name}: Not set`);
    await dialog.getByRole('button', { name: 'Insert an example' }).click();
    await page.screenshot({ path: `${given.pictures}/bucket-dialog.png` });
    await save();
    await details.getByRole('button', { name: `${name}: Set` }).waitFor();
  };
  for (const name of ['Object lock', 'Lifecycle rules', 'CORS rules', 'Tags', 'ACL', 'Bucket policy']) await setExample(name);
  await badge('photos').waitFor();
  await details.getByText('Anyone, through S3').waitFor();
  await page.screenshot({ path: `${given.pictures}/bucket.png` });
  await setExample('Public access block');
  await badge('photos').waitFor({ state: 'detached' });

  step('an empty document removes the setting, and items inside a public bucket are marked');
  await open('Public access block: Set');
  await dialog.getByRole('textbox').fill('');
  await save();
  await badge('photos').waitFor();
  await row(page, 'photos').getByRole('link').click();
  await badge('holiday').waitFor();

  step('a versioned bucket has no trash');
  await menu(page, 'holiday', 'Delete');
  await page.getByText('can be restored through S3').waitFor();

  step('a key gets the manage right only on request');
  await page.goto(`${given.urls[0]}/#/you`);
  for (const manage of [false, true]) {
    await page.getByRole('button', { name: 'Create key' }).click();
    await dialog.locator('[name=name]').fill(`manage ${manage}`);
    await dialog.getByRole('checkbox').setChecked(manage);
    await dialog.getByRole('button', { name: 'Create', exact: true }).click();
    await dialog.getByRole('button', { name: 'Done' }).click();
    await until('the key is listed', async () => (await api(page, '/keys')).keys.some((key) => key.name === `manage ${manage}` && key.manage === manage));
  }
  await page.getByText('manages buckets').waitFor();
}, { expected: [/status of 400/] });
