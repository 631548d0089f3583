/**
 * Turns Markdown into a bounded tree of elements and text. Tags and attribute names come from this file only, never from the
 * document, and raw HTML becomes text. Runs in the worker.
 */
import { Lexer } from '../vendor/marked.js';

/** The page renders this many nodes in about a second. */
const MAX_NODES = 40_000;
/** Deeper than any list or quotation that a person writes. */
const MAX_DEPTH = 40;

/**
 * @typedef {{tag: string, props?: Record<string, any>, children: Node[]}} Element
 *   The tags `text` (which may contain character references), `link`, `image`, `task` and `table` are not HTML.
 * @typedef {string | Element} Node
 */

/** @type {Record<string, string>} */
const CONTAINERS = { paragraph: 'p', blockquote: 'blockquote', list_item: 'li', strong: 'strong', em: 'em', del: 'del' };

/**
 * @param {string} text
 * @returns {Node[]}
 * @throws {RangeError} If the document has too many nodes or is nested too deeply.
 */
export function treeOf(text) {
  let count = 0;

  /** @type {(tokens: any[], depth: number, one?: typeof convert) => Node[]} */
  const all = (tokens, depth, one = convert) => {
    count += tokens.length;
    if (count > MAX_NODES || depth > MAX_DEPTH) throw new RangeError('the document is too complex');
    return tokens.flatMap((token) => one(token, depth + 1));
  };

  /** @type {(tag: string, cells: any[], depth: number) => Element} */
  const row = (tag, cells, depth) => ({
    tag: 'tr',
    children: all(cells, depth, (cell) => ({ tag, props: { 'data-align': cell.align }, children: all(cell.tokens, depth) })),
  });

  /** @type {(token: any, depth: number) => Node | Node[]} */
  const convert = (token, depth) => {
    const { type } = token;
    if (type in CONTAINERS) return { tag: CONTAINERS[type], children: all(token.tokens, depth) };
    switch (type) {
      case 'space':
      case 'def':
        return [];
      case 'text':
        return token.tokens ? all(token.tokens, depth) : { tag: 'text', children: [token.text] };
      case 'escape':
        return token.text;
      case 'heading':
        return { tag: `h${token.depth}`, children: all(token.tokens, depth) };
      case 'list':
        return { tag: token.ordered ? 'ol' : 'ul', props: token.ordered ? { start: token.start } : {}, children: all(token.items, depth) };
      case 'checkbox':
        return { tag: 'task', props: { checked: token.checked }, children: [] };
      case 'table': {
        const head = { tag: 'thead', children: [row('th', token.header, depth)] };
        const body = { tag: 'tbody', children: all(token.rows, depth, (cells) => row('td', cells, depth)) };
        return { tag: 'table', children: [head, body] };
      }
      case 'link':
      case 'image': {
        // An automatic link is literal: character references in it are not decoded.
        const children = token.autolink ? [token.text] : all(token.tokens, depth);
        return { tag: type, props: { href: token.href, title: token.title, isLiteral: token.autolink }, children };
      }
      case 'code':
        return { tag: 'pre', children: [token.text] };
      case 'codespan':
        return { tag: 'code', children: [token.text] };
      case 'br':
      case 'hr':
        return { tag: type, children: [] };
      default:
        return token.block ? { tag: 'pre', children: [token.raw.trimEnd()] } : token.raw;
    }
  };

  return all(Lexer.lex(text, { gfm: true }), 0);
}
