/** What strangers have shared with the reader, who has not answered yet. It is nowhere else until then. */
import { bytes } from '../base/format.js';
import { useAnswer } from '../base/poll.js';
import { html } from '../base/preact.js';
import { say } from '../base/words.js';
import { get, post } from '../calls/call.js';
import { Failure } from '../parts/Form.js';
import { attempt } from '../parts/Notes.js';

export function Waiting({ answered }) {
  const { value, error, again } = useAnswer((signal) => get('/shares/waiting', {}, { signal }), []);
  const answer = (share, accept) =>
    attempt(async () => {
      await post('/shares/answer', { file_id: share.file_id, accept });
      again();
      answered();
    });
  if (!value?.shares.length) return html`<${Failure} error=${error} />`;
  return html`
    <section class="group">
      <h2>${say('waiting')}</h2>
      <ul class="rows" aria-label=${say('waiting')}>
        ${value.shares.map((share) => {
          const name = share.name || say('shared.everything');
          return html`
            <li key=${share.file_id}>
              <span class="what"><strong>${name}</strong> <small>${say('shared.from', { name: share.owner })}, ${say(`share.${share.permission}`)} ${bytes(share.size)}</small></span>
              <button type="button" class="link" aria-label=${say('waiting.acceptOne', { name })} onClick=${() => answer(share, true)}>${say('waiting.accept')}</button>
              <button type="button" class="link" aria-label=${say('waiting.declineOne', { name })} onClick=${() => answer(share, false)}>${say('waiting.decline')}</button>
            </li>
          `;
        })}
      </ul>
    </section>
  `;
}
