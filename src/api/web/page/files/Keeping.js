/** For how long a directory keeps what was changed or deleted in it. */
import { duration } from '../base/format.js';
import { useAnswer } from '../base/poll.js';
import { say } from '../base/words.js';
import { get, post } from '../calls/call.js';
import { Dialog, ask } from '../parts/Dialog.js';
import { Field, Form } from '../parts/Form.js';
import { html } from '../base/preact.js';
import { Section } from './Section.js';
import { isVersioned } from './buckets.js';

const DAY_MS = 86_400_000;

const days = (ms) => (ms == null ? '' : ms / DAY_MS);
const ms = (text) => (text === '' ? undefined : Math.round(Number(text) * DAY_MS));

export function Keeping({ entry, isOwner }) {
  const { value, again } = useAnswer((signal) => get('/retention', { file_id: entry.file_id }, { signal }), [entry.file_id]);
  if (!value) return null;
  if (isVersioned(value)) return html`<${Section} title=${say('keeping')}><p>${say('bucket.keeps')}</p><//>`;
  const { effective: counts } = value;
  const change = () => ask(KeepingDialog, { entry, own: value.own, counts }).then(again);
  const kept = counts.versions_keep > 0 && counts.versions_ms > 0;
  return html`
    <${Section} title=${say('keeping')} action=${isOwner && html`<button type="button" class="link" onClick=${change}>${say('change')}</button>`}>
      <p>${kept ? say('keeping.versions', { count: counts.versions_keep, time: duration(counts.versions_ms / 1000) }) : say('keeping.noVersions')}</p>
      <p>${counts.trash_ms > 0 ? say('keeping.trash', { time: duration(counts.trash_ms / 1000) }) : say('keeping.noTrash')}</p>
    <//>
  `;
}

function KeepingDialog({ entry, own, counts, close }) {
  const save = (fields) =>
    post('/retention', {
      file_id: entry.file_id,
      versions_keep: fields.keep === '' ? undefined : Number(fields.keep),
      versions_ms: ms(fields.versions),
      trash_ms: ms(fields.trash),
    });
  return html`
    <${Dialog} title=${say('keeping')} close=${close}>
      <${Form} label=${say('save')} cancel=${close} done=${close} work=${save}>
        <p>${say('keeping.hint')}</p>
        <${Field} name="keep" type="number" min="0" label=${say('keeping.count')} value=${own.versions_keep ?? ''} placeholder=${counts.versions_keep} />
        <${Field} name="versions" type="number" min="0" step="any" label=${say('keeping.versionDays')} value=${days(own.versions_ms)} placeholder=${days(counts.versions_ms)} />
        <${Field} name="trash" type="number" min="0" step="any" label=${say('keeping.trashDays')} value=${days(own.trash_ms)} placeholder=${days(counts.trash_ms)} />
      <//>
    <//>
  `;
}
