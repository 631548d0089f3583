/** What has happened while one looked. */
import { clock } from '../base/format.js';
import { useStore } from '../base/store.js';
import { say } from '../base/words.js';
import { html } from '../base/preact.js';
import { events } from './watch.js';

const SHOWN = 12;

export function Events() {
  const known = useStore(events);
  return html`
    <section class="group events">
      <header><h2>${say('events')}</h2></header>
      <ol aria-live="polite">
        ${known.slice(0, SHOWN).map((event) => html`
          <li key=${`${event.at}${event.kind}${event.id}`} class=${event.level}><time>${clock(event.at)}</time> ${say(`event.${event.kind}`, event)}</li>
        `)}
        ${known.length === 0 && html`<li class="nothing">${say('events.none')}</li>`}
      </ol>
    </section>
  `;
}
