/**
 * Preact and HTM, for all that is on the page, with one rule more: letters that are not seen, or turn others around, are written
 * out, because a name is whatever somebody has written. `protocol/shown.rs` has the same list. What stands in a field, or in a
 * file that is shown, is left as it is.
 */
import { html as build } from '../vendor/preact.js';

export * from '../vendor/preact.js';

const HIDDEN = new RegExp(
  '[\\u00ad\\u034f\\u061c\\u115f\\u1160\\u180e\\u200b\\u200e\\u200f\\u2028-\\u202e\\u2060-\\u206f\\u3164\\ufeff\\uffa0\\ufff9-\\ufffb\\u{e0000}-\\u{e007f}]'
    // Joiners belong to emoji, and to how some languages are written.
    + '|(?<![\\u0620-\\u109f\\u2600-\\u27bf\\ufe0f\\u{1f000}-\\u{1faff}])[\\u200c\\u200d]',
  'gu',
);
const TOLD = ['aria-label', 'title', 'alt'];

export const shown = (text) => text.replace(HIDDEN, (letter) => `\\u{${letter.codePointAt(0).toString(16)}}`);

/** What was looked at stands in what is made around it. */
const known = new WeakSet();

function look(made) {
  if (typeof made === 'string') return shown(made);
  if (Array.isArray(made)) return made.map(look);
  if (!made?.props || known.has(made)) return made;
  known.add(made);
  const { type, props } = made;
  if (type !== 'pre' && props.children != null) props.children = look(props.children);
  if (typeof type === 'string') for (const name of TOLD) if (typeof props[name] === 'string') props[name] = shown(props[name]);
  return made;
}

export const html = (...template) => look(build(...template));
