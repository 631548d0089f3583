/** The whole page takes files that are dropped anywhere on it. */
import { nameOf } from '../base/format.js';
import { say } from '../base/words.js';
import { attempt } from '../parts/Notes.js';
import { dropped } from '../uploads/pick.js';
import { upload } from '../uploads/queue.js';
import { html, useEffect, useState } from '../base/preact.js';
import { hasFiles, isOurs } from './drag.js';

export function DropZone({ path, owner, children }) {
  const [over, setOver] = useState(false);
  useEffect(() => {
    // Each element that the pointer passes enters and leaves: the last one to leave counts.
    let depth = 0;
    const takes = (event) => hasFiles(event) && !isOurs(event);
    const enter = (event) => takes(event) && setOver((depth += 1) > 0);
    const leave = (event) => takes(event) && setOver((depth -= 1) > 0);
    const above = (event) => takes(event) && event.preventDefault();
    const drop = (event) => {
      depth = 0;
      setOver(false);
      if (!takes(event) || event.defaultPrevented) return;
      event.preventDefault();
      attempt(() => dropped(event.dataTransfer).then((found) => upload(found, path, owner)));
    };
    const handlers = { dragenter: enter, dragleave: leave, dragover: above, drop };
    for (const [name, handler] of Object.entries(handlers)) addEventListener(name, handler);
    return () => {
      for (const [name, handler] of Object.entries(handlers)) removeEventListener(name, handler);
    };
  }, [path, owner]);
  return html`
    ${children}
    ${over && html`<div class="drop-here" aria-hidden="true"><p>${say('files.drop', { place: nameOf(path) || say('files') })}</p></div>`}
  `;
}
