/** Who did what to what, the newest first. */
import { moment } from '../base/format.js';
import { useAnswer } from '../base/poll.js';
import { say } from '../base/words.js';
import { get } from '../calls/call.js';
import { Failure } from '../parts/Form.js';
import { html, useState } from '../base/preact.js';

const PAGE = 100;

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

export function Audit() {
  // Behind the last row that is shown; nothing for the end.
  const [before, setBefore] = useState(null);
  const { value, error } = useAnswer(async (signal) => {
    const last = before ?? (await end(signal));
    const from = Math.max(0, last - PAGE);
    const { entries } = await get('/admin/audit', { from, limit: PAGE }, { signal });
    return { from, entries: entries.filter(({ number }) => number < last).reverse() };
  }, [before]);
  return html`
    <section class="group">
      <header><h1 class="title">${say('cluster.audit')}</h1></header>
      <${Failure} error=${error} />
      <ol class="rows audit" aria-busy=${!value}>
        ${value?.entries.map(({ number, at, by, what, on, detail, from }) => html`
          <li key=${number}>
            <time datetime=${at}>${moment(at)}</time>
            <span class="what"><strong>${by ?? say('audit.operator')}</strong> <code>${what}</code> ${on} <small>${detail}</small></span>
            <small>${from}</small>
          </li>
        `)}
      </ol>
      <p class="pages">
        ${before !== null && html`<button type="button" class="link" onClick=${() => setBefore(null)}>${say('audit.newest')}</button>`}
        ${value?.from > 0 && value.entries.length > 0 && html`<button type="button" class="link" onClick=${() => setBefore(value.from)}>${say('audit.older')}</button>`}
      </p>
    </section>
  `;
}
