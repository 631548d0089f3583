/** Whether what strangers share waits until the reader has accepted it. */
import { useAnswer } from '../base/poll.js';
import { html, useState } from '../base/preact.js';
import { say } from '../base/words.js';
import { get, post } from '../calls/call.js';
import { attempt } from '../parts/Notes.js';

export function AskFirst() {
  const { value } = useAnswer((signal) => get('/account', {}, { signal }), []);
  // What was chosen, so that the tick stays while it is being kept.
  const [chosen, choose] = useState(null);
  const change = ({ target }) =>
    attempt(async () => {
      choose(target.checked);
      try {
        await post('/account', { asks_first: target.checked });
      } catch (error) {
        choose(null);
        throw error;
      }
    });
  return html`
    <section class="group">
      <header><h2>${say('askFirst')}</h2></header>
      <label class="switch"><input type="checkbox" checked=${chosen ?? value?.asks_first} disabled=${!value} onChange=${change} /> <span>${say('askFirst.hint')}</span></label>
    </section>
  `;
}
