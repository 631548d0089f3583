/** The items that the user has shared, and their public links. */
import { above, nameOf } from '../base/format.js';
import { useAnswer } from '../base/poll.js';
import { html } from '../base/preact.js';
import { linkTo } from '../base/route.js';
import { useStore } from '../base/store.js';
import { say } from '../base/words.js';
import { get } from '../calls/call.js';
import { Failure } from '../parts/Form.js';
import { Icon } from '../parts/Icon.js';
import { attempt } from '../parts/Notes.js';
import { LinkList } from './LinkList.js';
import { share } from './actions.js';
import { givenShares, loadGivenShares, loadLinks, ownLinks } from './given.js';

/** @typedef {import('./given.js').GivenShare} GivenShare */

export function SharedByMe() {
  const { value: loaded, error } = useAnswer(() => Promise.all([loadLinks(), loadGivenShares()]), []);
  const links = useStore(ownLinks) ?? [];
  /** @type {GivenShare[]} */
  const shares = [...(useStore(givenShares)?.values() ?? [])];
  shares.sort((a, b) => a.path.localeCompare(b.path, undefined, { numeric: true }));
  return html`
    <section class="group" aria-label=${say('byMe')}>
      <h2>${say('byMe')}</h2>
      <${Failure} error=${error} />
      ${loaded && links.length + shares.length === 0 && html`<p class="nothing">${say('byMe.empty')}</p>`}
      ${shares.length > 0 && html`<ul class="rows">${shares.map((given) => html`<${SharedItem} key=${given.file_id} given=${given} />`)}</ul>`}
      <${LinkList} links=${links} />
    </section>
  `;
}

/** @param {{given: GivenShare}} props */
function SharedItem({ given }) {
  const isFile = given.kind === 'file';
  const name = nameOf(given.path) || say('shared.everything');
  const link = isFile ? `${linkTo(above(given.path), null)}?view=${given.file_id}` : linkTo(given.path, null);
  const manage = () => attempt(async () => share(await get('/stat', { file_id: given.file_id }, {})));
  return html`
    <li>
      <${Icon} name=${isFile ? 'file' : 'shared'} />
      <span class="what"><a href=${link}>${name}</a> <small>${say('badge.shared', { names: given.with.join(', ') })}</small></span>
      <button type="button" class="link" aria-label=${say('byMe.manageOne', { name })} onClick=${manage}>${say('byMe.manage')}</button>
    </li>
  `;
}
