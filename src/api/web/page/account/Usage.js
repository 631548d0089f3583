/** How much one has, and may have. */
import { bytes, number } from '../base/format.js';
import { useAnswer } from '../base/poll.js';
import { say } from '../base/words.js';
import { get } from '../calls/call.js';
import { html } from '../base/preact.js';

export function Usage() {
  const { value } = useAnswer((signal) => get('/usage', {}, { signal }), []);
  if (!value) return null;
  const { bytes: has, max_bytes: may, files, max_files: mayFiles } = value;
  const share = Math.max(may && has / may, mayFiles && files / mayFiles);
  return html`
    <section class="usage" aria-label=${say('usage')}>
      <p>
        <strong>${bytes(has)}</strong> ${may > 0 && say('usage.of', { total: bytes(may) })}
        <span>${mayFiles > 0 ? say('usage.filesOf', { count: files, total: number(mayFiles) }) : say('files.files', { count: files })}</span>
      </p>
      ${share > 0 && html`<meter min="0" max="1" high="0.9" value=${share} aria-label=${say('usage')}></meter>`}
      <small>${say('usage.hint')}</small>
    </section>
  `;
}
