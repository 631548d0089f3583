/** Who did what to what, the newest first. */
import { moment } from '../base/format.js';
import { useAnswer } from '../base/poll.js';
import { say } from '../base/words.js';
import { get, pause } from '../calls/call.js';
import { Failure } from '../parts/Form.js';
import { html, useState } from '../base/preact.js';

const PAGE = 100;
/** The largest page that the API returns. */
const SEARCH_PAGE = 1_000;
/** The filter runs in the browser, so one search reads at most this many entries. "Older entries" continues it. */
const MOST_SEARCHED = 10_000;
const TYPING_MS = 250;

/** The number behind the last row: rows are asked for from a number on, so the end is looked for by halves. */
async function end(signal) {
  const there = async (from) => (await get('/admin/audit', { from, limit: 1 }, { signal })).entries[0]?.number;
  let known = (await there(0)) ?? 0;
  let step = PAGE;
  while ((await there(known + step)) !== undefined) {
    known += step;
    step *= 2;
  }
  let none = known + step;
  while (none - known > 1) {
    const middle = Math.floor((known + none) / 2);
    if ((await there(middle)) === undefined) none = middle;
    else known = middle;
  }
  return none;
}

/** Replaces `id:25` with the file's path. `paths` is absent at a node of an earlier release. */
function withPaths({ on, detail, ...entry }, paths) {
  const resolve = (word) => (paths && /^id:\d+$/.test(word) ? (paths[word] ?? say('audit.erased', { id: word })) : word);
  return { ...entry, on: resolve(on), detail: detail.split(' ').map((word, at) => (at === 1 ? resolve(word) : word)).join(' ') };
}

/** Up to `PAGE` entries below the number `before` that contain every word of `filter`, the newest first. */
async function search(before, filter, signal) {
  const words = filter.toLowerCase().split(/\s+/).filter(Boolean);
  const matches = ({ by, what, on, detail, from }) => {
    const text = [by ?? say('audit.operator'), what, on, detail, from].join(' ').toLowerCase();
    return words.every((word) => text.includes(word));
  };
  const step = words.length > 0 ? SEARCH_PAGE : PAGE;
  const found = [];
  let [last, searched] = [before ?? (await end(signal)), 0];
  while (last > 0 && found.length < PAGE && searched < MOST_SEARCHED) {
    const from = Math.max(0, last - step);
    const page = await get('/admin/audit', { from, limit: last - from }, { signal });
    const entries = page.entries.filter(({ number }) => number < last);
    found.push(...entries.map((entry) => withPaths(entry, page.paths)).filter(matches).reverse());
    searched += entries.length;
    // Numbers start at 1, and a short page means that the older entries have expired.
    last = from <= 1 || entries.length < last - from ? 0 : from;
  }
  return { entries: found.slice(0, PAGE), older: found.length > PAGE ? found[PAGE - 1].number : last, searched };
}

export function Audit() {
  // The number after the first entry shown; null for the newest entries.
  const [before, setBefore] = useState(null);
  const [filter, setFilter] = useState('');
  const { value, error } = useAnswer(async (signal) => {
    if (filter) await pause(TYPING_MS, signal);
    return search(before, filter, signal);
  }, [before, filter]);
  const type = (event) => {
    setBefore(null);
    setFilter(event.target.value);
  };
  return html`
    <section class="group">
      <header><h1 class="title">${say('cluster.audit')}</h1></header>
      <input class="audit-filter" type="search" value=${filter} placeholder=${say('audit.filter')} aria-label=${say('audit.filter')} onInput=${type} />
      <${Failure} error=${error} />
      <ol class="rows audit" aria-busy=${!value}>
        ${value?.entries.map(({ number, at, by, what, on, detail, from }) => html`
          <li key=${number}>
            <time datetime=${at}>${moment(at)}</time>
            <span class="what"><strong>${by ?? say('audit.operator')}</strong> <code>${what}</code> ${on} <small>${detail}</small></span>
            <small>${from}</small>
          </li>
        `)}
        ${value?.entries.length === 0 && html`<li class="nothing">${value.older > 0 ? say('audit.noneYet', { count: value.searched }) : say('audit.none')}</li>`}
      </ol>
      <p class="pages">
        ${before !== null && html`<button type="button" class="link" onClick=${() => setBefore(null)}>${say('audit.newest')}</button>`}
        ${value?.older > 0 && html`<button type="button" class="link" onClick=${() => setBefore(value.older)}>${say('audit.older')}</button>`}
      </p>
    </section>
  `;
}
