/** Interprets the strings of a Markdown document: link targets and character references. */

/** Each distinct reference costs one run of the browser's HTML parser. Further ones stay as they are written. */
const MAX_REFERENCES = 500;
/** Stands for the root of the document's own tree while a target is resolved. */
const ROOT = 'https://files.invalid';

/** @param {string} text */
function percentDecoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/**
 * Where a link or an image points. The result is empty for every scheme except `http`, `https` and `mailto`.
 *
 * @param {string} href
 * @param {string} from The path of the document.
 * @returns {{url?: string, path?: string, anchor?: string}} Another site, a file in the same tree, or a heading.
 */
export function targetOf(href, from) {
  if (href.startsWith('#')) return { anchor: percentDecoded(href.slice(1)).toLowerCase() };
  try {
    const url = new URL(href, ROOT + from.split('/').map(encodeURIComponent).join('/'));
    if (!['http:', 'https:', 'mailto:'].includes(url.protocol)) return {};
    return url.origin === ROOT ? { path: percentDecoded(url.pathname).replace(/(?<=.)\/$/, '') } : { url: url.href };
  } catch {
    return {};
  }
}

/**
 * The anchor of a heading, as GitHub derives it.
 *
 * @param {string} heading
 */
export const anchorOf = (heading) => heading.trim().toLowerCase().replace(/[^\p{L}\p{M}\p{N} _-]/gu, '').replaceAll(' ', '-');

/** Returns a function that decodes character references such as `&copy;`, for one document. */
export function referenceDecoder() {
  /** @type {Map<string, string>} */
  const known = new Map();
  /** @param {string} reference Only `#`, letters and digits between `&` and `;`, so the parser sees no markup. */
  const decode = (reference) => {
    if (!known.has(reference) && known.size < MAX_REFERENCES) {
      const text = new DOMParser().parseFromString(`<p>${reference}`, 'text/html').body.textContent ?? reference;
      // HTML also decodes a known prefix, as in `&notit;`. Markdown does not.
      known.set(reference, text.length > 1 && text.endsWith(';') ? reference : text);
    }
    return known.get(reference) ?? reference;
  };
  return (/** @type {string} */ text) => text.replace(/&#?[a-z0-9]{1,32};/gi, decode);
}
