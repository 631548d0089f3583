/** Converts between the bytes of a file and the text of a text area, which knows no byte order mark and only LF. */
import Diff from '../vendor/diff.js';

const BOM = '\ufeff';
/** If matching the lines takes longer, nearly all of them were rewritten, and they get the file's usual ending. */
const MATCH_MS = 2_000;

/**
 * @typedef {object} Decoded
 * @property {string} text With LF line endings and no byte order mark.
 * @property {boolean} hasBom
 * @property {string[]} endings The ending of each line in the file.
 */

/**
 * @param {ArrayBuffer} bytes
 * @returns {Decoded | null} Null unless the bytes are UTF-8 without NUL characters, which indicate UTF-16 or binary data.
 */
export function decode(bytes) {
  let raw;
  try {
    raw = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return null;
  }
  if (raw.includes('\0')) return null;
  const hasBom = raw.startsWith(BOM);
  return { text: raw.slice(hasBom ? 1 : 0).replace(/\r\n?/g, '\n'), hasBom, endings: raw.match(/\r\n?|\n/g) ?? [] };
}

/**
 * The bytes of `text` in the format of `original`. Unchanged lines keep their endings, and the others get the most common one.
 *
 * @param {string} text
 * @param {Decoded} original
 */
export function encode(text, original) {
  const count = (/** @type {string} */ wanted) => original.endings.filter((ending) => ending === wanted).length;
  const [usual] = ['\n', '\r\n', '\r'].sort((a, b) => count(b) - count(a));
  const kept = count(usual) === original.endings.length ? [] : keptEndings(text, original);
  let line = 0;
  let previous = '';
  const ending = (/** @type {string} */ _, /** @type {number} */ at) => {
    const wanted = kept[line++] ?? usual;
    // A CR directly followed by an LF would be read as one line ending.
    previous = previous === '\r' && wanted === '\n' && text[at - 1] === '\n' ? '\r' : wanted;
    return previous;
  };
  return new TextEncoder().encode((original.hasBom ? BOM : '') + text.replace(/\n/g, ending));
}

/**
 * @param {string} text
 * @param {Decoded} original
 * @returns {(string | undefined)[]} For each line of `text`, its ending in `original` if it is there.
 */
function keptEndings(text, original) {
  /** @type {any} */
  const lines = Object.assign(new Diff(), { tokenize: (/** @type {string} */ all) => all.split(/(?<=\n)/) });
  const kept = [];
  let from = 0;
  for (const { added, removed, count } of lines.diff(original.text, text, { timeout: MATCH_MS }) ?? []) {
    if (!removed) for (let at = 0; at < count; at += 1) kept.push(added ? undefined : original.endings[from + at]);
    if (!added) from += count;
  }
  return kept;
}
