import { say } from '../base/words.js';

/** The name that a user typed, without surrounding spaces. Throws unless it is a single path component. */
export function checkedName(typed) {
  const name = typed.trim();
  if (name === '') throw new Error(say('name.empty'));
  if (name.includes('/')) throw new Error(say('name.slash'));
  if (name === '.' || name === '..') throw new Error(say('name.dots'));
  return name;
}

/** `photo.jpg` → `photo (2).jpg` → `photo (3).jpg`. */
export function another(path) {
  const [, stem, count, ending] = path.match(/^(.*?[^/])(?: \((\d+)\))?(\.[^./]*)?$/s);
  return `${stem} (${count ? Number(count) + 1 : 2})${ending ?? ''}`;
}
