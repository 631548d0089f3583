/** Renders only the part of a long listing that is near the viewport. Padding takes the place of the rest. */
import { useEffect, useLayoutEffect, useState } from '../base/preact.js';

/** A listing of up to this many entries is rendered completely. */
const MIN_ENTRIES = 200;

/**
 * A line is a row of the list or a row of tiles. All lines have the same height.
 * @typedef {object} Shape
 * @property {number} columns Entries per line.
 * @property {number} pitch Pixels from one line to the next.
 * @property {number} first The first rendered line.
 * @property {number} lines The number of rendered lines.
 */

/** @type {Shape} */
const INITIAL = { columns: 1, pitch: 0, first: 0, lines: MIN_ENTRIES };

/**
 * @param {HTMLElement | null} frame
 * @returns {Shape}
 */
function measure(frame) {
  const body = frame?.querySelector('tbody');
  const [head, tail] = [body?.firstElementChild, body?.lastElementChild];
  if (!frame || !body || !head || !tail) return INITIAL;
  const style = getComputedStyle(body);
  const columns = style.display === 'grid' ? style.gridTemplateColumns.split(' ').length : 1;
  const gaps = Math.ceil(body.children.length / columns) - 1;
  const pitch = gaps > 0 ? (tail.getBoundingClientRect().top - head.getBoundingClientRect().top) / gaps : 0;
  if (pitch <= 0) return { ...INITIAL, columns };
  const lines = Math.max(Math.ceil(MIN_ENTRIES / columns), Math.ceil((3 * innerHeight) / pitch));
  const middle = (innerHeight / 2 - frame.getBoundingClientRect().top) / pitch;
  // The range moves in steps, so that most scroll events render nothing.
  const step = Math.ceil(lines / 8);
  return { columns, pitch, lines, first: Math.max(0, Math.round((middle - lines / 2) / step) * step) };
}

/**
 * @param {Shape} a
 * @param {Shape} b
 */
const isSame = (a, b) => a.columns === b.columns && a.first === b.first && a.lines === b.lines && Math.abs(a.pitch - b.pitch) < 0.1;

/**
 * The range of entries to render, the frame's padding, and `reveal`, which scrolls to an entry outside that range.
 * @param {{current: HTMLElement | null}} frame The element around the table.
 * @param {number} count
 */
export function useVisibleRows(frame, count) {
  /** @type {[Shape, (next: (known: Shape) => Shape) => void]} */
  const [shape, setShape] = useState(INITIAL);
  const update = () => {
    const next = measure(frame.current);
    setShape((known) => (isSame(known, next) ? known : next));
  };
  useLayoutEffect(update, undefined);
  useEffect(() => {
    const stop = new AbortController();
    for (const type of ['scroll', 'resize']) addEventListener(type, update, { passive: true, signal: stop.signal });
    return () => stop.abort();
  }, []);

  const { columns, pitch, lines } = shape;
  const hidden = Math.max(0, Math.ceil(count / columns) - lines);
  const first = Math.min(shape.first, hidden);
  /** @param {number} index */
  const reveal = (index) => {
    const top = (frame.current?.getBoundingClientRect().top ?? 0) + Math.floor(index / columns) * pitch;
    scrollBy({ top: top - innerHeight / 2, behavior: 'instant' });
    update();
  };
  const padding = { paddingTop: `${first * pitch}px`, paddingBottom: `${(hidden - first) * pitch}px` };
  return { from: first * columns, to: (first + lines) * columns, columns, padding, reveal };
}
