/** What one sees for a moment when one comes back from the issuer. */
import { say } from '../base/words.js';
import { comeBack } from '../calls/issuer.js';
import { html, useEffect } from '../base/preact.js';

export function Returned() {
  useEffect(() => {
    // No way back leads here again.
    comeBack().then((on) => location.replace(on));
  }, []);
  return html`<main class="door"><p role="status">${say('issuer.waits')}</p></main>`;
}
