/** A file as a browser can show it. */
import { nameOf } from '../base/format.js';
import { useAnswer } from '../base/poll.js';
import { say } from '../base/words.js';
import { leave, nodes } from '../calls/nodes.js';
import { ticket } from '../calls/tickets.js';
import { Failure } from '../parts/Form.js';
import { Icon, drawingOf } from '../parts/Icon.js';
import { html, useEffect, useMemo, useRef, useState } from '../base/preact.js';
import { Markdown } from '../markdown/Markdown.js';
import { TEXT_BYTES, beginning, isMarkdown, isText, read, typeOf } from './text.js';

/** A longer PDF is for the reader's own program: the page has to hold what it shows. */
const PDF_BYTES = 100 * 1024 * 1024;

function kindOf(file) {
  const type = typeOf(file);
  if (/^image\//.test(type)) return Picture;
  if (/^video\//.test(type)) return Film;
  if (/^audio\//.test(type)) return Film;
  if (type === 'application/pdf' && file.size <= PDF_BYTES) return Pdf;
  if (isText(file)) return Text;
  return None;
}

/** `source` shows Markdown unformatted. */
export function Preview({ file, source }) {
  const Kind = kindOf(file);
  return html`<${Kind} file=${file} source=${source} />`;
}

const None = ({ file }) => html`
  <div class="no-preview"><${Icon} name=${drawingOf(file)} size="72" /><p>${say('viewer.none')}</p></div>
`;

/** `[url, failed, error]`: where a browser fetches the file. Whoever cannot load it says `failed`, and it is another node's. */
function useUrl(file) {
  const { value, error } = useAnswer(() => ticket(file), [file.file_id, file.version]);
  const [tries, setTries] = useState(0);
  const node = useMemo(() => nodes.get().at, [tries]);
  const failed = () => {
    if (tries >= nodes.get().urls.length) return;
    leave(node);
    setTries(tries + 1);
  };
  return [value && node + value, failed, error ?? (tries >= nodes.get().urls.length && new Error(say('viewer.cannot')))];
}

function Picture({ file }) {
  const [url, failed, error] = useUrl(file);
  if (error) return html`<${Failure} error=${error} />`;
  return url && html`<img src=${url} alt=${nameOf(file.path)} onError=${failed} />`;
}

/** Film and sound, which go on at another node where they were. */
function Film({ file }) {
  const [url, failed, error] = useUrl(file);
  const player = useRef(null);
  const was = useRef({ at: 0, plays: false });
  useEffect(() => {
    if (!player.current || was.current.at === 0) return;
    player.current.currentTime = was.current.at;
    if (was.current.plays) player.current.play().catch(() => {});
  }, [url]);
  if (error) return html`<${Failure} error=${error} />`;
  if (!url) return null;
  const note = () => {
    was.current = { at: player.current.currentTime, plays: !player.current.paused };
  };
  const Kind = /^audio\//.test(file.content_type) ? 'audio' : 'video';
  return html`<${Kind} ref=${player} src=${url} controls onTimeUpdate=${note} onError=${failed} aria-label=${nameOf(file.path)} />`;
}

function Text({ file, source }) {
  const { value, error } = useAnswer((signal) => beginning(file, signal), [file.file_id, file.version]);
  if (error) return html`<${Failure} error=${error} />`;
  if (value === null) return null;
  return html`
    <div class="page-of-text" tabindex="0">
      ${isMarkdown(file) && !source ? html`<${Markdown} file=${file} text=${value} />` : html`<pre>${value}</pre>`}
      ${file.size > TEXT_BYTES && html`<p class="nothing">${say('viewer.more')}</p>`}
    </div>
  `;
}

/** Shown by the browser's own viewer: the type is given here, so nothing else can come of the bytes. */
function Pdf({ file }) {
  const [url, setUrl] = useState(null);
  const { value, error } = useAnswer((signal) => read(file, {}, signal), [file.file_id, file.version]);
  useEffect(() => {
    if (!value) return undefined;
    const made = URL.createObjectURL(new Blob([value.content], { type: 'application/pdf' }));
    setUrl(made);
    return () => URL.revokeObjectURL(made);
  }, [value]);
  if (error) return html`<${Failure} error=${error} />`;
  return url && html`<iframe src=${url} title=${nameOf(file.path)}></iframe>`;
}
