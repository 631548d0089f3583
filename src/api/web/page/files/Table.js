/** The entries of a directory, with the keyboard of a file manager. */
import { linkTo } from '../base/route.js';
import { useStore } from '../base/store.js';
import { say } from '../base/words.js';
import { attempt } from '../parts/Notes.js';
import { Icon } from '../parts/Icon.js';
import { html, useEffect, useRef, useState } from '../base/preact.js';
import { Row } from './Row.js';
import { remove } from './actions.js';
import { order } from './listing.js';

/** Rows that are drawn at first, and added whenever their end comes into sight. */
const STEP = 200;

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

export function Table({ entries, chosen, setChosen, path, owner, setDetailed }) {
  const body = useRef(null);
  const end = useRef(null);
  const last = useRef(null);
  const [count, setCount] = useState(STEP);
  const [renamed, setRenamed] = useState(null);
  useEffect(() => setCount(STEP), [path, owner]);
  useEffect(() => {
    if (!end.current) return undefined;
    const sight = new IntersectionObserver(([seen]) => seen.isIntersecting && setCount((known) => known + STEP), { rootMargin: '600px' });
    sight.observe(end.current);
    return () => sight.disconnect();
  }, [entries.length > count]);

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
    const links = [...body.current.querySelectorAll('.name a')];
    const at = links.indexOf(document.activeElement);
    const entry = entries[at];
    const to = { ArrowDown: at + 1, ArrowUp: at - 1, Home: 0, End: links.length - 1 }[event.key];
    if (to !== undefined && links[to]) {
      links[to].focus();
      if (event.shiftKey) choose(entries[to], null);
    } else if (event.key === ' ' && entry) choose(entry, null);
    else if (event.key === 'F2' && entry) setRenamed(entry.file_id);
    else if (event.key === 'Delete' && entry) {
      const some = entries.filter(({ file_id }) => chosen.has(file_id));
      attempt(() => remove(some.length ? some : [entry]));
    } else if (event.key === 'Escape') setChosen(new Set());
    else if (event.key === 'a' && (event.ctrlKey || event.metaKey)) setChosen(new Set(entries.map(({ file_id }) => file_id)));
    else return;
    event.preventDefault();
  };

  if (entries.length === 0) return null;
  const all = entries.every(({ file_id }) => chosen.has(file_id));
  const turnAll = () => setChosen(new Set(all ? [] : entries.map(({ file_id }) => file_id)));
  return html`
    <table class=${chosen.size > 0 ? 'listing choosing' : 'listing'} onKeyDown=${key}>
      <thead>
        <tr>
          <th class="check"><input type="checkbox" checked=${all} aria-label=${say('files.selectAll')} onChange=${turnAll} /></th>
          <${Head} by="name" label=${say('name')} kind="name" />
          <${Head} by="size" label=${say('size')} kind="size" />
          <${Head} by="modified_at" label=${say('changed')} kind="time" />
          <th class="more"><span class="unseen">${say('more')}</span></th>
        </tr>
      </thead>
      <tbody ref=${body}>
        ${entries.slice(0, count).map((entry) => html`
          <${Row} key=${entry.file_id} ...${{ entry, owner, choose, setDetailed, setChosen, setRenamed }}
            link=${entry.kind === 'directory' ? linkTo(entry.path, owner) : `${linkTo(path, owner)}?view=${entry.file_id}`}
            selection=${chosen.has(entry.file_id) ? entries.filter(({ file_id }) => chosen.has(file_id)) : [entry]}
            isChosen=${chosen.has(entry.file_id)} isRenamed=${renamed === entry.file_id} />
        `)}
      </tbody>
    </table>
    ${entries.length > count && html`<div ref=${end} class="more-rows"></div>`}
  `;
}
