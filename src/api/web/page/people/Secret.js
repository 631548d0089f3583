/** Something that is shown once. */
import { say } from '../base/words.js';
import { Dialog } from '../parts/Dialog.js';
import { html, useState } from '../base/preact.js';

export function Secret({ title, text, hint, close }) {
  const [copied, setCopied] = useState(false);
  // A page that came by plain http from another machine may not write to the clipboard: there it is marked and copied by hand.
  const copy = () => navigator.clipboard?.writeText(text).then(() => setCopied(true));
  return html`
    <${Dialog} title=${title} close=${close}>
      <p>${hint}</p>
      <p><input type="text" class="secret" readonly value=${text} aria-label=${title} onFocus=${(event) => event.target.select()} /></p>
      <footer>
        ${navigator.clipboard && html`<button type="button" class="quiet" onClick=${copy}>${say(copied ? 'copied' : 'copy')}</button>`}
        <button type="button" class="main" onClick=${() => close()}>${say('done')}</button>
      </footer>
    <//>
  `;
}
