/** Compares the languages with one another, and with what the page says. */
import { readFileSync, readdirSync } from 'node:fs';

const page = process.argv[2];
/** A module by its text: without a package beside it, node takes a file of this name for an older kind of script. */
const load = async (path) => (await import(`data:text/javascript,${encodeURIComponent(readFileSync(path, 'utf8'))}`)).default;

const problems = [];
const merged = readFileSync(`${page}/base/words.js`, 'utf8');
/** Merges `en.js` and every `FEATURE.en.js`. */
async function language(name) {
  const words = {};
  for (const file of readdirSync(`${page}/words`).filter((file) => file.split('.').at(-2) === name)) {
    if (!merged.includes(`/words/${file}'`)) problems.push(`base/words.js does not import ${file}`);
    for (const [key, text] of Object.entries(await load(`${page}/words/${file}`))) {
      if (key in words) problems.push(`${key} is defined in ${file} and in another file`);
      words[key] = text;
    }
  }
  return words;
}
const [english, ...others] = await Promise.all(['en', 'de'].map(language));
const codes = readFileSync(`${page}/../../../protocol/problem.rs`, 'utf8').matchAll(/^ +\w+ "(\w+)" \d{3}\s/gm);
const errors = [...codes].map(([, code]) => `problem.${code}`);
if (errors.length < 30) problems.push('the error codes were not found in problem.rs');
for (const key of errors) if (!(key in english)) problems.push(`${key} has no text`);
/** The values that words ask for, whatever they depend on. */
const values = (words) => {
  const texts = typeof words === 'string' ? [words] : [0, 1, 2].map((count) => words({ count, copies: count, servers: count, files: count, gone: count }));
  return [...new Set(texts.flatMap((text) => text.match(/\{\w+\}/g) ?? []))].sort().join();
};
for (const other of others) {
  for (const key of new Set([...Object.keys(english), ...Object.keys(other)])) {
    if (!(key in english && key in other)) problems.push(`${key} is there in one language alone`);
    else if (values(english[key]) !== values(other[key])) problems.push(`${key} has other values in another language`);
  }
}

const folders = readdirSync(page, { withFileTypes: true }).filter((entry) => entry.isDirectory() && !['vendor', 'words', 'style'].includes(entry.name));
const source = folders.flatMap(({ name }) => readdirSync(`${page}/${name}`).map((file) => readFileSync(`${page}/${name}/${file}`, 'utf8'))).join('\n');
for (const [, key] of source.matchAll(/\bsay\(\s*'([^']+)'/g)) if (!(key in english)) problems.push(`${key} is said and has no words`);
/** Keys that are put together: `state.${state}`. */
const made = [...source.matchAll(/`([\w.]*)\$\{[^}]*\}([\w.]*)`/g)].map(([, start, end]) => (key) => start !== '' && key.startsWith(start) && key.endsWith(end));
const verdicts = [...source.matchAll(/\banswer\([^,()]*, '(\w+)'/g)].map(([, key]) => `verdict.${key}`);
for (const key of Object.keys(english)) {
  const used = source.includes(`'${key}'`) || made.some((makes) => makes(key)) || verdicts.includes(key.replace(/\.do$/, ''));
  if (!used) problems.push(`nobody says ${key}`);
}
for (const key of verdicts) if (!(key in english && `${key}.do` in english)) problems.push(`${key} lacks its words`);

if (problems.length > 0) {
  console.error(problems.join('\n'));
  process.exit(1);
}
