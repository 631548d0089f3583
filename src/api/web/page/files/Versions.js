/** What a file was, and having it so again. */
import { bytes, moment } from '../base/format.js';
import { useAnswer } from '../base/poll.js';
import { say } from '../base/words.js';
import { get, post } from '../calls/call.js';
import { download } from '../calls/tickets.js';
import { ask } from '../parts/Dialog.js';
import { Failure } from '../parts/Form.js';
import { Icon } from '../parts/Icon.js';
import { attempt, tell } from '../parts/Notes.js';
import { html } from '../base/preact.js';
import { CompareDialog } from './CompareDialog.js';
import { Section } from './Section.js';
import { changed } from './listing.js';
import { isText } from './text.js';

/** A bucket with versioning reports the year 9999. */
const keptText = (until) => (until.startsWith('9999-') ? say('bucket.keeps') : say('versions.until', { time: moment(until) }));

export function Versions({ file }) {
  const { value, error, again } = useAnswer((signal) => get('/versions', { file_id: file.file_id, limit: 100 }, { signal }), [file.file_id, file.version]);
  const restore = (version) =>
    attempt(async () => {
      await post('/versions/restore', { file_id: file.file_id, version: version.version });
      tell(say('versions.restored', { time: moment(version.made_at) }));
      again();
      changed();
    });
  return html`
    <${Section} title=${say('versions')}>
      <${Failure} error=${error} />
      <ol class="versions">
        ${value?.versions.map((version) => html`
          <li key=${version.version}>
            <span class="when">${moment(version.made_at)}</span>
            <span class="how">${version.made_by} · ${bytes(version.size)}</span>
            <span class="does">
              ${version.kept_until && isText(file) && html`<button type="button" class="link" onClick=${() => ask(CompareDialog, { file, version })}>${say('compare')}</button>`}
              ${version.kept_until
                ? html`<button type="button" class="link" title=${keptText(version.kept_until)} onClick=${() => restore(version)}>${say('restore')}</button>`
                : html`<em>${say('versions.now')}</em>`}
              <button type="button" class="plain" aria-label=${say('versions.download', { time: moment(version.made_at) })} onClick=${() => attempt(() => download(file, { version: version.version }))}><${Icon} name="download" size="16" /></button>
            </span>
          </li>
        `)}
      </ol>
    <//>
  `;
}
