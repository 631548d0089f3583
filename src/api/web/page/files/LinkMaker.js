/** The form that creates a public link: for downloads, or for uploads into a folder. */
import { nameOf } from '../base/format.js';
import { say } from '../base/words.js';
import { post } from '../calls/call.js';
import { Field, Form } from '../parts/Form.js';
import { html, useState } from '../base/preact.js';
import { loadLinks } from './given.js';

/** The longest name of a key, in bytes. */
const LONGEST_NAME = 64;

function called(prefix, entry) {
  let name = `${prefix}: ${nameOf(entry.path)}`;
  while (new TextEncoder().encode(name).length > LONGEST_NAME) name = Array.from(name).slice(0, -1).join('');
  return name;
}

export function LinkMaker({ entry }) {
  const [isUpload, setUpload] = useState(false);
  // A new key empties the form after each link.
  const [turn, setTurn] = useState(0);
  const make = async ({ days, password, downloads, files, gigabytes }) => {
    const common = {
      file_id: entry.file_id, password: password || undefined,
      expires_at: days ? new Date(Date.now() + days * 86_400_000).toISOString() : undefined,
    };
    if (isUpload) await post('/links/upload', { ...common, name: called('upload link', entry), max_files: Number(files), max_bytes: Math.round(gigabytes * 1e9) });
    else await post('/keys', { ...common, name: called('link', entry), permission: 'read', downloads: downloads ? Number(downloads) : undefined });
    await loadLinks();
    return true;
  };
  const done = () => {
    setUpload(false);
    setTurn(turn + 1);
  };
  return html`
    <${Form} key=${turn} label=${say('link.make')} work=${make} done=${done}>
      <div class="side-by-side">
        ${entry.kind === 'directory' && html`
          <label class="field">
            <span>${say('links.kind')}</span>
            <select onChange=${(event) => setUpload(event.target.value === 'upload')}>
              <option value="download">${say('links.kind.download')}</option><option value="upload">${say('links.kind.upload')}</option>
            </select>
          </label>
        `}
        <label class="field">
          <span>${say('links.expiry')}</span>
          <select name="days"><option value="7">${say('links.week')}</option><option value="30">${say('links.month')}</option><option value="">${say('links.never')}</option></select>
        </label>
      </div>
      ${isUpload && html`
        <div class="side-by-side">
          <${Field} name="files" type="number" required min="1" max="1000000" defaultValue="1000" label=${say('links.maxFiles')} />
          <${Field} name="gigabytes" type="number" required min="0.001" max="1000000" step="any" defaultValue="10" label=${say('links.maxSize')} />
        </div>
      `}
      <details>
        <summary>${say(isUpload ? 'links.protect' : 'link.terms')}</summary>
        <div class="side-by-side">
          <${Field} name="password" type="password" label=${say('password')} hint=${say('link.password.hint')} autocomplete="new-password" />
          ${!isUpload && html`<${Field} name="downloads" type="number" min="1" max="1000000" label=${say('link.downloads')} hint=${say('link.downloads.hint')} />`}
        </div>
      </details>
    <//>
  `;
}
