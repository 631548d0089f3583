/** The page's texts in the user's language. Each file in `words/` has a counterpart with the same keys in every language. */
import { kept } from './store.js';
import browseDe from '../words/browse.de.js';
import browseEn from '../words/browse.en.js';
import bucketsDe from '../words/buckets.de.js';
import bucketsEn from '../words/buckets.en.js';
import german from '../words/de.js';
import editDe from '../words/edit.de.js';
import editEn from '../words/edit.en.js';
import english from '../words/en.js';
import linksDe from '../words/links.de.js';
import linksEn from '../words/links.en.js';

export const LANGUAGES = {
  en: { ...english, ...browseEn, ...bucketsEn, ...editEn, ...linksEn },
  de: { ...german, ...browseDe, ...bucketsDe, ...editDe, ...linksDe },
};

export const hasWords = (key) => Object.hasOwn(LANGUAGES.en, key);

/** What was chosen; nothing where the browser's own choice counts. */
export const chosen = kept(localStorage, 'ringmaster.language', null);

export function language() {
  if (chosen.get() in LANGUAGES) return chosen.get();
  for (const wanted of navigator.languages ?? [navigator.language]) {
    const known = wanted.slice(0, 2);
    if (known in LANGUAGES) return known;
  }
  return 'en';
}

/**
 * The words of that key. A word in braces is taken from `values`, and numbers are written as the language does. Where the
 * words depend on a value the language's file has a function.
 */
export function say(key, values = {}) {
  const found = LANGUAGES[language()][key] ?? LANGUAGES.en[key];
  if (found === undefined) return key;
  const text = typeof found === 'function' ? found(values) : found;
  return text.replace(/\{(\w+)\}/g, (_, name) => {
    const value = values[name];
    return typeof value === 'number' ? value.toLocaleString(language()) : value ?? '';
  });
}
