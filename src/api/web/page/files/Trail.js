/** The way to a directory, as the page's heading: each part of it leads back, and takes what is dropped on it. */
import { linkTo } from '../base/route.js';
import { useStore } from '../base/store.js';
import { say } from '../base/words.js';
import { html, useEffect } from '../base/preact.js';
import { useDrop } from './drag.js';
import { loadShared, shared } from './shared.js';

export function Trail({ path, owner }) {
  const given = useStore(shared);
  useEffect(() => {
    if (owner && !given) loadShared().catch(() => {});
  }, [owner]);
  const parts = path.split('/').filter(Boolean);
  const steps = parts.map((name, at) => ({ name, path: `/${parts.slice(0, at + 1).join('/')}` }));
  // Of somebody else's tree one sees nothing above what was shared.
  const tops = (given ?? []).filter((top) => top.owner === owner).map((top) => top.path);
  const top = tops.find((known) => path === known || path.startsWith(`${known}/`));
  const visible = owner ? steps.filter((step) => !top || step.path.length >= top.length) : steps;
  const start = owner
    ? html`<li><a href="#/shared">${say('shared')}</a></li><li><a href="#/shared">${owner}</a></li>`
    : html`<${Step} step=${{ name: say('files'), path: '/' }} owner=${owner} last=${visible.length === 0} />`;
  return html`
    <nav aria-label=${say('files.trail')}>
      <ol class="trail">
        ${start}
        ${visible.map((step, at) => html`<${Step} key=${step.path} step=${step} owner=${owner} last=${at === visible.length - 1} />`)}
      </ol>
    </nav>
  `;
}

function Step({ step, owner, last }) {
  const [over, drop] = useDrop(step.path, owner);
  if (last) return html`<li><h1 aria-current="page">${step.name}</h1></li>`;
  return html`<li><a href=${linkTo(step.path, owner)} class=${over ? 'over' : ''} ...${drop}>${step.name}</a></li>`;
}
