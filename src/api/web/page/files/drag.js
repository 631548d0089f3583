/** Files and directories that are dragged from one place of the page to another, and files that come from outside. */
import { useState } from '../base/preact.js';
import { attempt } from '../parts/Notes.js';
import { dropped } from '../uploads/pick.js';
import { upload } from '../uploads/queue.js';
import { moveTo } from './actions.js';

/** What is dragged within the page: a browser shows it to nobody before it is dropped. */
let dragged = [];

export const OURS = 'application/x-ringmaster';

export function begin(event, entries) {
  dragged = entries;
  event.dataTransfer.setData(OURS, String(entries.length));
  event.dataTransfer.effectAllowed = 'move';
}

export const end = () => {
  dragged = [];
};

export const isOurs = (event) => event.dataTransfer?.types.includes(OURS);
export const hasFiles = (event) => event.dataTransfer?.types.includes('Files');

/** `[over, handlers]` of an element that stands for a directory. */
export function useDrop(path, owner) {
  const [over, setOver] = useState(false);
  const takes = (event) => (isOurs(event) ? dragged.every((entry) => entry.path !== path) : hasFiles(event));
  return [
    over,
    {
      onDragOver: (event) => {
        if (!takes(event)) return;
        event.preventDefault();
        event.stopPropagation();
        event.dataTransfer.dropEffect = isOurs(event) ? 'move' : 'copy';
        setOver(true);
      },
      onDragLeave: () => setOver(false),
      onDrop: (event) => {
        setOver(false);
        if (!takes(event)) return;
        event.preventDefault();
        event.stopPropagation();
        const entries = dragged;
        if (isOurs(event)) attempt(() => moveTo(entries, path));
        else attempt(() => dropped(event.dataTransfer).then((found) => upload(found, path, owner)));
      },
    },
  ];
}
