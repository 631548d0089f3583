/** One directory: what is in it, and all that can be done with it. */
import { go, linkTo, route } from '../base/route.js';
import { useStore } from '../base/store.js';
import { above, bytes, nameOf } from '../base/format.js';
import { useAnswer } from '../base/poll.js';
import { say } from '../base/words.js';
import { get } from '../calls/call.js';
import { Failure } from '../parts/Form.js';
import { arrived } from '../uploads/queue.js';
import { html, useEffect, useMemo, useState } from '../base/preact.js';
import { Details } from './Details.js';
import { DropZone } from './DropZone.js';
import { SearchBar, useSearch } from './Search.js';
import { Table } from './Table.js';
import { Tools } from './Tools.js';
import { Trail } from './Trail.js';
import { Viewer } from './Viewer.js';
import { arranged, changed, order, useListing } from './listing.js';

export function FilesPage() {
  const { path, owner, view } = useStore(route);
  const { entries, whole, error } = useListing(path, owner);
  const sorted = useStore(order);
  const [found, setFound] = useState('');
  const [deep, setDeep] = useState(false);
  const [chosen, setChosen] = useState(new Set());
  const [detailed, setDetailed] = useState(false);

  useEffect(() => {
    setFound('');
    setDeep(false);
    setChosen(new Set());
  }, [path, owner]);
  // Uploads tell when something has come to this directory.
  useEffect(() => arrived.watch((now) => now.owner === owner && now.path.startsWith(path) && changed()), [path, owner]);

  const search = useSearch(path, owner, deep ? found.trim() : '');
  const hits = search?.hits;
  const shown = useMemo(() => (hits ? arranged(hits, sorted) : arranged(entries ?? [], sorted, found)), [entries, hits, sorted, found]);
  const selected = shown.filter((entry) => chosen.has(entry.file_id));
  const isViewed = (entry) => String(entry?.file_id) === view;
  const listed = view && (hits?.find(isViewed) ?? entries?.find(isViewed));
  // A search hit that is opened in a new tab is not in this folder.
  const elsewhere = view && whole && !listed ? view : null;
  const fetched = useAnswer(async (signal) => elsewhere && get('/stat', { file_id: elsewhere }, { signal }), [elsewhere]).value;
  const viewed = listed || (elsewhere && isViewed(fetched) ? fetched : null);
  const close = () => go(linkTo(path, owner));
  const here = useAnswer((signal) => get('/stat', { path, owner }, { signal }), [path, owner]).value;
  const writable = !owner || (here && here.permission !== 'read');

  return html`
    <${DropZone} path=${path} owner=${owner}>
      <div class=${detailed ? 'files with-details' : 'files'}>
        <section class="place" aria-label=${nameOf(path) || say('files')}>
          <${Trail} path=${path} owner=${owner} />
          <${Tools} ...${{ path, owner, selected, found, setFound, setDeep, writable, detailed, setDetailed }} clear=${() => setChosen(new Set())} />
          ${found.trim() && html`<${SearchBar} result=${search} setDeep=${setDeep} />`}
          ${error && !entries && html`<${Failure} error=${error} />`}
          ${!entries && !error && html`<div class="listing-waits" aria-busy="true"></div>`}
          ${entries && html`<${Table} ...${{ entries: shown, selected, chosen, setChosen, path, owner, setDetailed }} isSearch=${Boolean(search)} isLoading=${!search && whole === false} />`}
          ${!search && entries?.length === 0 && html`<${Empty} path=${path} owner=${owner} />`}
          ${!search && found && entries?.length > 0 && shown.length === 0 && html`<p class="nothing">${say('files.notFound', { found })}</p>`}
          ${entries?.length > 0 && html`<p class="sum">${sum(shown)}${whole || search ? '' : ' …'}</p>`}
        </section>
        ${detailed && html`<${Details} entry=${selected[0] ?? here} count=${selected.length} close=${() => setDetailed(false)} />`}
      </div>
      ${viewed?.kind === 'file' && html`<${Viewer} file=${viewed} files=${shown.filter(({ kind }) => kind === 'file')} close=${close} />`}
    <//>
  `;
}

function sum(entries) {
  const files = entries.filter(({ kind }) => kind === 'file');
  const size = files.reduce((total, file) => total + file.size, 0);
  const folders = entries.length - files.length;
  return [
    folders > 0 && say('files.folders', { count: folders }),
    files.length > 0 && say('files.files', { count: files.length }),
    size > 0 && bytes(size),
  ].filter(Boolean).join(' · ');
}

const Empty = ({ path, owner }) => html`
  <div class="empty">
    <p>${say(path === '/' && !owner ? 'files.empty.first' : 'files.empty')}</p>
    ${path !== '/' && html`<a href=${linkTo(above(path), owner)}>${say('files.up')}</a>`}
  </div>
`;
