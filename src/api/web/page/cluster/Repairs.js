/** What lacks copies, how fast they are made, and how long it takes. */
import { bytes, duration, nameOf, number, rate } from '../base/format.js';
import { linkTo } from '../base/route.js';
import { say } from '../base/words.js';
import { post } from '../calls/call.js';
import { session } from '../calls/session.js';
import { attempt, tell } from '../parts/Notes.js';
import { html } from '../base/preact.js';
import { look } from './watch.js';

const Number = ({ value, name }) => html`<div><dd>${value}</dd><dt>${name}</dt></div>`;

const Amount = ({ files, size, name }) => files > 0 && html`<${Number} value=${`${number(files)} (${bytes(size)})`} name=${name} />`;

export function Repairs({ data, replication, ring, admin }) {
  if (!replication) return null;
  const { pending, in_flight: running, bytes_per_second: speed, seconds_left: seconds, to_move: moving, to_delete: deleted, at_risk: risk, sweeps } = replication;
  const busy = pending + moving > 0;
  const isComplete = !busy && data && !data.measuring && data.written_off_files === 0;
  const isCounted = data && data.unreadable_files + data.endangered_files > 0;
  const waste = deleted.reduce((sum, row) => sum + (row.bytes ?? 0), 0);
  const balance = sweeps.find(({ kind }) => kind === 'balance');
  const level = () =>
    attempt(async () => {
      await post('/admin/rebalance', { stop: Boolean(balance) });
      tell(say(balance ? 'repairs.levelStopped' : 'repairs.levels'));
      await look();
    });
  return html`
    <section class="group repairs">
      <header>
        <h2>${say('repairs')}</h2>
        ${admin && ring.servers.length > 2 && html`<button type="button" class="link" onClick=${level}>${say(balance ? 'repairs.stopLevel' : 'repairs.level')}</button>`}
      </header>
      ${data?.measuring && html`<p class="fine">${say('verdict.measuring')}</p>`}
      ${isComplete && html`<p class="fine">${say(ring.copies === 1 ? 'repairs.single' : 'repairs.none')}</p>`}
      <dl class="numbers">
        <${Amount} files=${data?.unreadable_files} size=${data?.unreadable_bytes} name=${say('repairs.unreadable')} />
        <${Amount} files=${data?.endangered_files} size=${data?.endangered_bytes} name=${say('repairs.endangered')} />
        <${Amount} files=${data?.written_off_files} size=${data?.written_off_bytes} name=${say('repairs.writtenOff')} />
        ${busy && !isCounted && html`<${Number} value=${number(pending)} name=${say('repairs.pending')} />`}
        ${moving > 0 && html`<${Number} value=${number(moving)} name=${say('repairs.moving')} />`}
        ${busy && html`<${Number} value=${speed > 0 ? rate(speed) : number(running)} name=${say(speed > 0 ? 'repairs.speed' : 'repairs.running')} />`}
        ${busy && seconds !== null && html`<${Number} value=${duration(seconds)} name=${say('repairs.left')} />`}
        ${waste > 0 && html`<${Number} value=${bytes(waste)} name=${say('repairs.deleted')} />`}
        ${typeof data?.usable_free_bytes === 'number' && html`<${Number} value=${bytes(data.usable_free_bytes)} name=${say('repairs.usable')} />`}
      </dl>
      ${risk.length > 0 && html`
        <ul class="risk" aria-label=${say('repairs.risk')}>
          ${risk.slice(0, 5).map(({ file_id: id, path, owner, copies }) => html`
            <li key=${id}>
              ${path ? html`<a href=${linkTo(path.slice(0, path.lastIndexOf('/')) || '/', owner === session.get()?.username ? null : owner)}>${nameOf(path)}</a>` : say('repairs.hidden')}
              <span>${say('repairs.copies', { count: copies })}</span>
            </li>
          `)}
        </ul>
      `}
    </section>
  `;
}
