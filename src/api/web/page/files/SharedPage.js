/** The items that others have shared with the user, by owner, and those that the user has shared. */
import { bytes, nameOf, when } from '../base/format.js';
import { linkTo, route, go } from '../base/route.js';
import { useStore } from '../base/store.js';
import { say } from '../base/words.js';
import { useAnswer } from '../base/poll.js';
import { post } from '../calls/call.js';
import { Failure } from '../parts/Form.js';
import { Icon, drawingOf } from '../parts/Icon.js';
import { openMenu } from '../parts/Menu.js';
import { attempt, tell } from '../parts/Notes.js';
import { html } from '../base/preact.js';
import { SharedByMe } from './SharedByMe.js';
import { Viewer } from './Viewer.js';
import { Waiting } from './Waiting.js';
import { chooseCopy, fetchAll } from './actions.js';
import { loadShared, shared } from './shared.js';

export function SharedPage() {
  const { error, again } = useAnswer(loadShared, []);
  const entries = useStore(shared);
  const { view } = useStore(route);
  const owners = [...new Set(entries?.map(({ owner }) => owner))].sort();
  const viewed = view && entries?.find((entry) => String(entry.file_id) === view);
  const leave = (entry) =>
    attempt(async () => {
      await post('/shares/leave', { file_id: entry.file_id });
      tell(say('shared.left', { name: nameOf(entry.path) }));
      again();
    });
  return html`
    <section class="place">
      <h1 class="title">${say('shared')}</h1>
      <${Failure} error=${error} />
      <${Waiting} answered=${again} />
      ${entries?.length === 0 && html`<section class="group"><h2>${say('withMe')}</h2><p class="nothing">${say('shared.empty')}</p></section>`}
      ${owners.map((owner) => html`
        <section key=${owner} class="group">
          <h2>${say('shared.from', { name: owner })}</h2>
          <ul class="rows">
            ${entries.filter((entry) => entry.owner === owner).map((entry) => html`<${Given} key=${entry.file_id} entry=${entry} leave=${leave} />`)}
          </ul>
        </section>
      `)}
      <${SharedByMe} />
    </section>
    ${viewed && html`<${Viewer} file=${viewed} files=${[viewed]} close=${() => go('#/shared')} />`}
  `;
}

function Given({ entry, leave }) {
  const isFile = entry.kind === 'file';
  const link = isFile ? `#/shared?view=${entry.file_id}` : linkTo(entry.path, entry.owner);
  const name = nameOf(entry.path) || say('shared.everything');
  const menu = (event) =>
    openMenu(event, [
      { label: say('download'), icon: 'download', run: () => attempt(() => fetchAll([entry])) },
      ...(isFile ? [{ label: say('copy'), icon: 'copy', run: () => attempt(() => chooseCopy([entry], true)) }, null] : []),
      { label: say('shared.leave'), icon: 'close', danger: true, run: () => leave(entry) },
    ]);
  return html`
    <li onContextMenu=${menu}>
      <${Icon} name=${isFile ? drawingOf(entry) : 'shared'} />
      <a href=${link}>${name}</a>
      <span class="may">${say(`share.${entry.permission}`)}</span>
      <span class="size">${bytes(entry.size)}</span>
      <time datetime=${entry.modified_at}>${when(entry.modified_at)}</time>
      <button type="button" class="plain" aria-haspopup="menu" aria-label=${say('files.more', { name })} onClick=${menu}><${Icon} name="more" /></button>
    </li>
  `;
}
