/** Renders a Markdown file. Nothing in the document can run, and nothing is loaded from another site. */
import { above } from '../base/format.js';
import { useAnswer } from '../base/poll.js';
import { h, html, useMemo, useState } from '../base/preact.js';
import { go, linkTo } from '../base/route.js';
import { say } from '../base/words.js';
import { get } from '../calls/call.js';
import { nodes } from '../calls/nodes.js';
import { ticket } from '../calls/tickets.js';
import { Failure } from '../parts/Form.js';
import { parse } from './parse.js';
import { anchorOf, referenceDecoder, targetOf } from './targets.js';

/** Each image costs three requests. Further ones are shown as links. */
const MAX_IMAGES = 100;

/**
 * @typedef {import('./tree.js').Node} Node
 * @typedef {{path: string, owner: string, permission: string}} Entry
 */

/** @param {{file: Entry, text: string}} props */
export function Markdown({ file, text }) {
  const { value: tree, error } = useAnswer((/** @type {AbortSignal} */ signal) => parse(text, signal), [text]);
  const content = useMemo(() => tree && render(tree, file), [tree, file.path]);
  if (error) return html`<${Failure} error=${error} /><pre>${text}</pre>`;
  return h('article', { class: 'markdown', 'aria-busy': !tree }, content);
}

/** @type {(node: Node) => string} */
const textOf = (node) => (typeof node === 'string' ? node : node.children.map(textOf).join(''));

/**
 * @param {Node[]} tree
 * @param {Entry} file
 */
function render(tree, file) {
  const decode = referenceDecoder();
  let images = 0;
  /** @type {(node: Node, isInLink: boolean) => unknown} */
  const convert = (node, isInLink) => {
    if (typeof node === 'string') return node;
    const { tag, props = {} } = node;
    if (tag === 'text') return decode(textOf(node));
    if (tag === 'task') return h('input', { type: 'checkbox', disabled: true, checked: props.checked, 'aria-label': say('markdown.task') });
    const children = node.children.map((child) => convert(child, isInLink || tag === 'link'));
    if (tag === 'table') return h('div', { class: 'scrolls', tabindex: 0 }, h('table', null, children));
    if (tag !== 'link' && tag !== 'image') return h(tag, props, children);

    const target = targetOf(props.isLiteral ? props.href : decode(props.href), file.path);
    const title = props.title ? decode(props.title) : undefined;
    if (tag === 'link') return h(Link, { file, target, title }, children);
    const alt = decode(textOf(node));
    const label = say('markdown.image', { name: alt || props.href.slice(0, 80) });
    const fallback = isInLink ? label : h(Link, { file, target, title }, label);
    if (!target.path || images >= MAX_IMAGES) return fallback;
    images += 1;
    return h(Picture, { file, path: target.path, alt, title, fallback });
  };
  return tree.map((node) => convert(node, false));
}

/** @param {{file: Entry, target: ReturnType<typeof targetOf>, title?: string, children: unknown}} props */
function Link({ file, target: { url, path, anchor }, title, children }) {
  const [error, setError] = useState(null);
  if (url) return h('a', { href: url, title, target: '_blank', rel: 'noopener noreferrer' }, children);
  if (!path && anchor === undefined) return h('span', null, children);
  const owner = file.permission === 'owner' ? null : file.owner;
  /** @param {MouseEvent & {currentTarget: HTMLElement}} event */
  const follow = (event) => {
    event.preventDefault();
    if (path) {
      get('/stat', { path, owner }).then(
        (entry) => go(entry.kind === 'file' ? `${linkTo(above(path), owner)}?view=${entry.file_id}` : linkTo(path, owner)),
        (failure) => setError(failure.code === 'not_found' ? say('markdown.notFound') : failure.message),
      );
      return;
    }
    const headings = event.currentTarget.closest('.markdown')?.querySelectorAll('h1, h2, h3, h4, h5, h6') ?? [];
    [...headings].find((heading) => anchorOf(heading.textContent ?? '') === anchor)?.scrollIntoView();
  };
  // A file's own address needs its id, so a link that is opened in a new tab leads to the file's folder.
  const href = path ? linkTo(above(path), owner) : location.hash;
  return [h('a', { href, title, onClick: follow }, children), error && h('span', { class: 'failure', role: 'alert' }, ` (${error})`)];
}

/** @param {{file: Entry, path: string, alt: string, title?: string, fallback: unknown}} props */
function Picture({ file, path, alt, title, fallback }) {
  const [isBroken, setBroken] = useState(false);
  const load = async (/** @type {AbortSignal} */ signal) => {
    const entry = await get('/stat', { path, owner: file.owner }, { signal });
    if (!entry.content_type?.startsWith('image/')) throw new Error('not an image');
    const url = await ticket(entry);
    return nodes.get().at + url;
  };
  const { value: src, error } = useAnswer(load, [path]);
  if (error || isBroken) return fallback;
  return src && h('img', { loading: 'lazy', src, alt, title, onError: () => setBroken(true) });
}
