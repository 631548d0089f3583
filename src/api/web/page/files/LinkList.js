/** Public links with their URL, their limits, Copy and Revoke. */
import { bytes, moment, nameOf } from '../base/format.js';
import { html, useRef, useState } from '../base/preact.js';
import { useTask } from '../base/task.js';
import { say } from '../base/words.js';
import { call } from '../calls/call.js';
import { publicUrl } from '../calls/nodes.js';
import { Failure } from '../parts/Form.js';
import { loadLinks } from './given.js';

/** @typedef {import('./given.js').Link} Link */

/**
 * With `item`, the links are those of that item; without it, each link names its own.
 * @param {{links: Link[], item?: import('./given.js').Item}} props
 */
export function LinkList({ links, item }) {
  if (links.length === 0) return null;
  return html`
    <ul class="link-list" aria-label=${say('links')}>
      ${links.map((link) => html`<${LinkRow} key=${link.access_key} link=${link} item=${item} />`)}
    </ul>
  `;
}

/** @param {Link} link */
function terms({ expires_at, password, downloads, downloaded, uploads }) {
  const parts = [expires_at ? say('links.expires', { time: moment(expires_at) }) : say('links.noExpiry')];
  if (password) parts.push(say('links.password'));
  if (downloads) parts.push(say('links.downloads', { used: downloaded, most: downloads }));
  if (uploads) {
    parts.push(say('links.files', { used: uploads.files, most: uploads.max_files }));
    parts.push(say('links.bytes', { used: bytes(uploads.bytes), most: bytes(uploads.max_bytes) }));
  }
  return parts.join(' · ');
}

/** @param {{link: Link, item?: import('./given.js').Item}} props */
function LinkRow({ link, item }) {
  const field = useRef(null);
  const [copied, setCopied] = useState(false);
  const [revoke, { busy, error }] = useTask(async () => {
    await call('DELETE', `/keys/${link.access_key}`);
    await loadLinks();
  });
  const copy = async () => {
    field.current.select();
    // The clipboard API needs HTTPS or localhost.
    const written = await navigator.clipboard?.writeText(field.current.value).then(() => true, () => false);
    setCopied(written || document.execCommand('copy'));
  };
  const kind = say(link.kind === 'upload' ? 'links.upload' : 'link');
  const name = link.path === null ? link.name : nameOf(link.path) || say('files');
  return html`
    <li>
      <p><strong>${item ? kind : name}</strong> ${!item && html`<small>${kind}</small> `}<small>${terms(link)}</small></p>
      ${item && item.file_id !== link.file_id && html`<p class="link-notice">${say('links.inherited', { name })}</p>`}
      ${link.path === null && html`<p class="link-notice">${say('links.unreachable')}</p>`}
      <div>
        ${link.link && html`
          <input type="text" ref=${field} readonly aria-label=${kind} value=${publicUrl() + link.link} onFocus=${() => field.current.select()} />
          <button type="button" class="link" aria-live="polite" onClick=${copy} onBlur=${() => setCopied(false)}>${say(copied ? 'copied' : 'copy')}</button>
        `}
        <button type="button" class="link" disabled=${busy} aria-label=${say('links.revokeOne', { name })} onClick=${() => revoke()}>${say('links.revoke')}</button>
      </div>
      <${Failure} error=${error} />
    </li>
  `;
}
