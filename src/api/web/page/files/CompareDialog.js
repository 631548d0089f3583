/** What has changed in a text since one of its versions, line by line. */
import { moment, nameOf } from '../base/format.js';
import { useAnswer } from '../base/poll.js';
import { say } from '../base/words.js';
import { Dialog } from '../parts/Dialog.js';
import { Failure } from '../parts/Form.js';
import Diff from '../vendor/diff.js';
import { html } from '../base/preact.js';
import { TEXT_BYTES, beginning } from './text.js';

/** Two texts that have nothing in common take long to compare, and nobody reads the outcome. */
const LONGEST_MS = 2_000;
/** Of what is equal, so many lines are shown around a change. */
const AROUND = 3;
/** The page renders this many lines in about a second. */
const MAX_LINES = 5_000;

const lines = Object.assign(new Diff(), { tokenize: (text) => text.split(/(?<=\n)/) });

/** `[{mark, text}]`: lines that came (`+`), went (`-`) or stayed, and gaps (`…`) where many stayed. Null where all is new. */
export function compared(old, now) {
  const parts = lines.diff(old, now, { timeout: LONGEST_MS });
  return (
    parts?.flatMap(({ added, removed, value }, at) => {
      const all = value.split(/(?<=\n)/).map((text) => ({ mark: added ? '+' : removed ? '-' : ' ', text }));
      const [before, after] = [at === 0 ? 0 : AROUND, at === parts.length - 1 ? 0 : AROUND];
      if (added || removed || all.length <= before + after + 1) return all;
      return [...all.slice(0, before), { mark: '…', text: '\n' }, ...all.slice(all.length - after)];
    }) ?? null
  );
}

/** Shows a result of `compared`. */
export function Changes({ found }) {
  if (found === null) return html`<p class="nothing">${say('compare.other')}</p>`;
  if (found.every(({ mark }) => mark === ' ' || mark === '…')) return html`<p class="nothing">${say('compare.same')}</p>`;
  return html`
    <pre class="changes" tabindex="0">${found.slice(0, MAX_LINES).map(({ mark, text }) => {
      const Kind = { '+': 'ins', '-': 'del' }[mark] ?? 'span';
      return html`<${Kind} data-mark=${mark}>${text}<//>`;
    })}</pre>
    ${found.length > MAX_LINES && html`<p class="nothing">${say('compare.cut', { count: MAX_LINES })}</p>`}
  `;
}

export function CompareDialog({ file, version, close }) {
  const { value, error } = useAnswer(async (signal) => {
    const old = { ...file, version: version.version, size: version.size };
    const texts = await Promise.all([old, file].map((one) => beginning(one, signal)));
    return { found: compared(...texts) };
  });
  return html`
    <${Dialog} title=${say('compare.title', { name: nameOf(file.path), time: moment(version.made_at) })} kind="wide" close=${close}>
      <${Failure} error=${error} />
      ${!value && !error && html`<p class="nothing" aria-busy="true">…</p>`}
      ${value && html`<${Changes} found=${value.found} />`}
      ${Math.max(file.size, version.size) > TEXT_BYTES && html`<p class="nothing">${say('compare.beginning')}</p>`}
    <//>
  `;
}
