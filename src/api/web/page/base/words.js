/** All that the page says, in the language of its reader. Each language is one file with the same keys. */
import { kept } from './store.js';
import german from '../words/de.js';
import english from '../words/en.js';

export const LANGUAGES = { en: english, de: german };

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
