/** Entries as a list or a grid, with the keyboard of a file manager. The grid is the same table in another style. */
import { linkTo } from '../base/route.js';
import { useStore } from '../base/store.js';
import { say } from '../base/words.js';
import { attempt } from '../parts/Notes.js';
import { Icon } from '../parts/Icon.js';
import { html, useLayoutEffect, useRef, useState } from '../base/preact.js';
import { Row } from './Row.js';
import { remove } from './actions.js';
import { layout, order, outermost } from './listing.js';
import { useVisibleRows } from './visibleRows.js';

function Head({ by, label, kind }) {
  const sorted = useStore(order);
  const mine = sorted.by === by;
  const turn = () => order.set({ by, down: mine ? !sorted.down : by !== 'name' });
  return html`
    <th class=${kind} aria-sort=${mine ? (sorted.down ? 'descending' : 'ascending') : null}>
      <button type="button" onClick=${turn}>${label}${mine && html`<${Icon} name=${sorted.down ? 'down' : 'up'} size="14" />`}</button>
    </th>
  `;
}

export function Table({ entries: latest, selected, chosen, setChosen, path, owner, setDetailed, isSearch, isLoading }) {
  const frame = useRef(null);
  const last = useRef(null);
  /** The index to focus once its row is rendered. Infinity follows the last row while the listing is still loading. */
  const wanted = useRef(null);
  const [renamed, setRenamed] = useState(null);
  const focused = document.activeElement;
  // Moving a row blurs it, which would submit a half-typed name.
  const held = useRef(latest);
  if (renamed === null || !frame.current?.contains(focused)) held.current = latest;
  const entries = held.current;
  useLayoutEffect(() => {
    if (document.activeElement === document.body && frame.current?.contains(focused)) focused.focus({ preventScroll: true });
  }, [entries]);
  const isGrid = useStore(layout) === 'grid';
  const { from, to, columns, padding, reveal } = useVisibleRows(frame, entries.length);

  const focusWanted = () => {
    if (wanted.current === null) return;
    const index = Math.min(wanted.current, entries.length - 1);
    const row = frame.current?.querySelector(`[aria-rowindex="${index + 2}"]`);
    if (!row && index >= 0) return reveal(index);
    row?.querySelector('a.open')?.focus({ preventScroll: true });
    row?.scrollIntoView({ block: 'nearest' });
    if (!isLoading || wanted.current !== Infinity) wanted.current = null;
  };
  useLayoutEffect(focusWanted, [from, to, entries, isLoading]);

  const choose = (entry, event, only = false) => {
    const next = new Set(only ? [] : chosen);
    if (event?.shiftKey && last.current !== null) {
      const [from, to] = [entries.findIndex(({ file_id }) => file_id === last.current), entries.indexOf(entry)].sort((a, b) => a - b);
      for (const between of entries.slice(Math.max(0, from), to + 1)) next.add(between.file_id);
    } else if (next.has(entry.file_id)) next.delete(entry.file_id);
    else next.add(entry.file_id);
    last.current = entry.file_id;
    setChosen(next);
  };

  const key = (event) => {
    if (event.target.closest('input[type=text]')) return;
    wanted.current = null;
    const at = (event.target.closest('tbody tr')?.getAttribute('aria-rowindex') ?? 1) - 2;
    const entry = event.target.matches('a.open') ? entries[at] : null;
    const end = entries.length - 1;
    // The last line of a grid may be too short to have a tile directly below.
    const down = Math.floor(at / columns) < Math.floor(end / columns) ? Math.min(at + columns, end) : -1;
    const sideways = isGrid && !event.altKey && !event.metaKey ? { ArrowLeft: at - 1, ArrowRight: at + 1 } : {};
    const next = { ArrowDown: at < 0 ? 0 : down, ArrowUp: at - columns, Home: 0, End: end, ...sideways }[event.key];
    if (entries[next]) {
      wanted.current = event.key === 'End' ? Infinity : next;
      focusWanted();
      if (event.shiftKey) choose(entries[next], null);
    } else if (event.key === ' ' && entry) choose(entry, null);
    else if (event.key === 'F2' && entry) setRenamed(entry.file_id);
    else if (event.key === 'Delete' && entry) attempt(() => remove(selected.length ? outermost(selected) : [entry]));
    else if (event.key === 'Escape') setChosen(new Set());
    else if (event.key === 'a' && (event.ctrlKey || event.metaKey)) setChosen(new Set(entries.map(({ file_id }) => file_id)));
    else return;
    event.preventDefault();
  };

  if (entries.length === 0) return null;
  const all = selected.length === entries.length;
  const turnAll = () => setChosen(new Set(all ? [] : entries.map(({ file_id }) => file_id)));
  const classes = ['listing', isGrid && 'grid', isSearch && 'hits', chosen.size > 0 && 'choosing'].filter(Boolean).join(' ');
  return html`
    <div ref=${frame} class="listing-frame" style=${padding}>
      <table class=${classes} aria-rowcount=${entries.length + 1} onKeyDown=${key}>
        <thead>
          <tr aria-rowindex="1">
            <th class="check"><input type="checkbox" checked=${all} aria-label=${say('files.selectAll')} onChange=${turnAll} /><span class="unseen">${say('files.selection')}</span></th>
            <${Head} by="name" label=${say('name')} kind="name" />
            <${Head} by="size" label=${say('size')} kind="size" />
            <${Head} by="modified_at" label=${say('changed')} kind="time" />
            <th class="more"><span class="unseen">${say('more')}</span></th>
          </tr>
        </thead>
        <tbody>
          ${entries.slice(from, to).map((entry, offset) => html`
            <${Row} key=${entry.file_id} index=${from + offset} ...${{ entry, owner, choose, setDetailed, setChosen, setRenamed, isGrid, isSearch }}
              link=${entry.kind === 'directory' ? linkTo(entry.path, owner) : `${linkTo(path, owner)}?view=${entry.file_id}`}
              selection=${chosen.has(entry.file_id) ? selected : [entry]}
              isChosen=${chosen.has(entry.file_id)} isRenamed=${renamed === entry.file_id} />
          `)}
        </tbody>
      </table>
    </div>
  `;
}
