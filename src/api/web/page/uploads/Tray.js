/** How far the uploads are: one line, and all of them for who wants to see. */
import { bytes, duration, nameOf, rate } from '../base/format.js';
import { useStore } from '../base/store.js';
import { say } from '../base/words.js';
import { Failure } from '../parts/Form.js';
import { Icon } from '../parts/Icon.js';
import { complain } from '../parts/Notes.js';
import { html, useState } from '../base/preact.js';
import { waiting } from './begun.js';
import { choose } from './pick.js';
import { cancel, clear, goOn, retry, settle, summary, uploads } from './queue.js';
import { giveUp } from './slices.js';

/** More rows than anybody reads. */
const SHOWN = 60;
/** What wants something of the reader comes first. */
const URGENCY = { exists: 0, failed: 1, sending: 2, waiting: 3, done: 4, cancelled: 5 };

export function Tray() {
  const all = useStore(uploads);
  const left = useStore(waiting).filter((row) => !all.items.some((item) => item.upload === row.upload && item.state !== 'cancelled'));
  const [isOpen, setOpen] = useState(false);
  if (all.items.length === 0 && left.length === 0) return null;
  const sum = summary(all);
  const asks = sum.exists > 0 || left.length > 0;
  const rows = [...all.items].sort((a, b) => URGENCY[a.state] - URGENCY[b.state] || a.id - b.id);
  return html`
    <section class="tray" aria-label=${say('uploads')}>
      <header>
        <${Headline} sum=${sum} left=${left.length} />
        ${all.items.length > 0 && html`<button type="button" class="plain" aria-expanded=${isOpen} aria-label=${say('uploads.all')} onClick=${() => setOpen(!isOpen)}><${Icon} name=${isOpen ? 'down' : 'up'} /></button>`}
        ${sum.open === 0 && left.length === 0 && html`<button type="button" class="plain" aria-label=${say('close')} onClick=${clear}><${Icon} name="close" /></button>`}
      </header>
      ${sum.open > 0 && html`<progress max="1" value=${sum.share} aria-label=${say('uploads.progress')}></progress>`}
      ${sum.exists > 1 && html`<${Taken} items=${all.items.filter(({ state }) => state === 'exists')} />`}
      ${(isOpen || asks || sum.failed > 0) && html`
        <ul>
          ${left.map((row) => html`<${Left} key=${row.upload} row=${row} />`)}
          ${rows.filter(({ state }) => isOpen || state === 'exists' || state === 'failed').slice(0, SHOWN).map((item) => html`<${Item} key=${item.id} item=${item} />`)}
        </ul>
      `}
    </section>
  `;
}

function Headline({ sum, left }) {
  if (sum.open > 0) {
    const time = sum.seconds === null ? '' : say('uploads.left', { time: duration(sum.seconds) });
    return html`
      <p><strong>${say('uploads.running', { done: sum.done, files: sum.files })}</strong>
        <small>${[sum.rate > 0 && rate(sum.rate), time].filter(Boolean).join(' · ')}</small></p>
    `;
  }
  if (sum.exists > 0) return html`<p role="status"><strong>${say('uploads.exist', { count: sum.exists })}</strong></p>`;
  if (sum.failed > 0) return html`<p role="status"><strong>${say('uploads.failed', { count: sum.failed })}</strong></p>`;
  if (sum.files === 0 && left > 0) return html`<p><strong>${say('uploads.interrupted', { count: left })}</strong></p>`;
  return html`<p role="status"><${Icon} name="check" /> <strong>${say('uploads.done', { count: sum.done })}</strong></p>`;
}

/** One answer for all names that are taken. */
const Taken = ({ items }) => html`
  <p class="answers">
    ${['replace', 'both', 'skip'].map((answer) => html`
      <button type="button" class="link" onClick=${() => items.forEach((item) => settle(item, answer))}>${say(`uploads.${answer}All`)}</button>
    `)}
  </p>
`;

function Item({ item }) {
  const { state, problem, sent, size, name } = item;
  const isOpen = state === 'sending' || state === 'waiting';
  return html`
    <li class=${state}>
      <span class="what" title=${item.path}>${name}</span>
      <span class="how">${isOpen ? (sent > 0 ? `${bytes(sent)} / ${bytes(size)}` : bytes(size)) : state === 'done' ? html`<${Icon} name="check" size="16" />` : ''}</span>
      ${isOpen && html`<button type="button" class="plain" aria-label=${say('uploads.cancel', { name })} onClick=${() => cancel(item)}><${Icon} name="close" size="16" /></button>`}
      ${state === 'sending' && size > 1_000_000 && html`<progress max=${size} value=${sent} aria-label=${name}></progress>`}
      ${state === 'failed' && html`<${Failure} error=${problem} /><p class="answers"><button type="button" class="link" onClick=${() => retry(item)}>${say('uploads.retry')}</button><button type="button" class="link" onClick=${() => cancel(item)}>${say('uploads.drop')}</button></p>`}
      ${state === 'exists' && html`<p>${say('uploads.exists', { place: nameOf(item.directory) || say('files') })}</p><p class="answers">
        ${['replace', 'both', 'skip'].map((answer) => html`<button type="button" class="link" onClick=${() => settle(item, answer)}>${say(`uploads.${answer}`)}</button>`)}
      </p>`}
    </li>
  `;
}

/** Begun before the page was loaded: it takes its file again. */
function Left({ row }) {
  const pick = async () => {
    const [found] = await choose({ multiple: false });
    if (found && !(await goOn(row, found.file))) complain(new Error(say('uploads.otherFile', { name: row.name })));
  };
  return html`
    <li class="left">
      <span class="what" title=${row.path}>${row.name}</span>
      <span class="how">${Math.floor((100 * row.offset) / row.size)} %</span>
      <p>${say('uploads.pickAgain')}</p>
      <p class="answers">
        <button type="button" class="link" onClick=${pick}>${say('uploads.pick')}</button>
        <button type="button" class="link" onClick=${() => giveUp(row.upload)}>${say('uploads.drop')}</button>
      </p>
    </li>
  `;
}
