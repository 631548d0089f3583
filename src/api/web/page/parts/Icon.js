/** Line drawings of 20 by 20, in the colour of the text beside them. */
import { html } from '../base/preact.js';

const DRAWINGS = {
  folder: 'M2.5 5.5a1 1 0 0 1 1-1h4l2 2h7a1 1 0 0 1 1 1v7.5a1 1 0 0 1-1 1h-13a1 1 0 0 1-1-1z',
  shared: 'M2.5 5.5a1 1 0 0 1 1-1h4l2 2h7a1 1 0 0 1 1 1v7.5a1 1 0 0 1-1 1h-13a1 1 0 0 1-1-1zM10 11.2a1.4 1.4 0 1 0 0-2.8 1.4 1.4 0 0 0 0 2.8M7.4 13.8c.4-1.2 1.4-1.8 2.6-1.8s2.2.6 2.6 1.8',
  file: 'M5 2.5h6.5L15.5 6.5v10a1 1 0 0 1-1 1H5a1 1 0 0 1-1-1v-13a1 1 0 0 1 1-1zM11.5 2.5v4h4',
  text: 'M5 2.5h6.5L15.5 6.5v10a1 1 0 0 1-1 1H5a1 1 0 0 1-1-1v-13a1 1 0 0 1 1-1zM7 9h6M7 11.5h6M7 14h3.5',
  image: 'M3.5 3.5h13a1 1 0 0 1 1 1v11a1 1 0 0 1-1 1h-13a1 1 0 0 1-1-1v-11a1 1 0 0 1 1-1zM7 9a1.5 1.5 0 1 0 0-3 1.5 1.5 0 0 0 0 3M3 14.5l4-3.5 2.5 2 3.5-4 4.5 4.5',
  film: 'M3.5 4h13a1 1 0 0 1 1 1v10a1 1 0 0 1-1 1h-13a1 1 0 0 1-1-1V5a1 1 0 0 1 1-1zM8.5 7.5v5l4-2.5z',
  sound: 'M7.5 14.5V4.5l8-1.5v10M7.5 14.5a2 2 0 1 1-4 0 2 2 0 0 1 4 0zM15.5 13a2 2 0 1 1-4 0 2 2 0 0 1 4 0z',
  pack: 'M3 6.5h14v9.5a1 1 0 0 1-1 1H4a1 1 0 0 1-1-1zM3 6.5l1.5-3.5h11L17 6.5M8 10h4',
  lock: 'M5.5 9h9a1 1 0 0 1 1 1v6a1 1 0 0 1-1 1h-9a1 1 0 0 1-1-1v-6a1 1 0 0 1 1-1zM7 9V6.5a3 3 0 0 1 6 0V9',
  people: 'M7.5 9.5a2.75 2.75 0 1 0 0-5.5 2.75 2.75 0 0 0 0 5.5M2.5 16c.4-2.6 2.4-4 5-4s4.6 1.4 5 4M13 4.3a2.7 2.7 0 0 1 0 5.1M14.5 12.3c1.6.5 2.7 1.8 3 3.7',
  trash: 'M3.5 5.5h13M8 5.5V3.5h4v2M5 5.5l.8 11h8.4l.8-11M8.5 8.5v5M11.5 8.5v5',
  upload: 'M10 13V3.5M6.5 7L10 3.5 13.5 7M3.5 13v2.5a1 1 0 0 0 1 1h11a1 1 0 0 0 1-1V13',
  download: 'M10 3.5V13M6.5 9.5L10 13l3.5-3.5M3.5 13v2.5a1 1 0 0 0 1 1h11a1 1 0 0 0 1-1V13',
  more: 'M4.5 10h.01M10 10h.01M15.5 10h.01',
  close: 'M5 5l10 10M15 5L5 15',
  check: 'M4 10.5l4 4 8-9',
  find: 'M8.5 14a5.5 5.5 0 1 0 0-11 5.5 5.5 0 0 0 0 11zM12.5 12.5L17 17',
  newFolder: 'M9 16h-5.5a1 1 0 0 1-1-1V5.5a1 1 0 0 1 1-1h4l2 2h7a1 1 0 0 1 1 1v2M14.5 12v5M12 14.5h5',
  info: 'M10 17.5a7.5 7.5 0 1 0 0-15 7.5 7.5 0 0 0 0 15zM10 9.5v4M10 6.6h.01',
  restore: 'M3.5 4v4h4M4 8a6.5 6.5 0 1 1-.5 3.5',
  back: 'M12.5 4l-6 6 6 6',
  forward: 'M7.5 4l6 6-6 6',
  up: 'M5 12.5l5-5 5 5',
  down: 'M5 7.5l5 5 5-5',
  rename: 'M4 16l.8-3.5L13.5 3.8l2.7 2.7-8.7 8.7zM11.5 5.8l2.7 2.7',
  move: 'M2.5 5.5a1 1 0 0 1 1-1h4l2 2h7a1 1 0 0 1 1 1v7.5a1 1 0 0 1-1 1h-13a1 1 0 0 1-1-1zM7.5 11h5M10.5 9l2 2-2 2',
  copy: 'M7 6.5h8.5a1 1 0 0 1 1 1V16a1 1 0 0 1-1 1H7a1 1 0 0 1-1-1V7.5a1 1 0 0 1 1-1zM3.5 13.5v-9a1 1 0 0 1 1-1h9',
  grid: 'M3.5 3.5h5v5h-5zM11.5 3.5h5v5h-5zM3.5 11.5h5v5h-5zM11.5 11.5h5v5h-5z',
  list: 'M7.5 5h9M7.5 10h9M7.5 15h9M3.5 5h.5M3.5 10h.5M3.5 15h.5',
  globe: 'M10 17.5a7.5 7.5 0 1 0 0-15 7.5 7.5 0 0 0 0 15zM2.5 10h15M10 2.5c-4 4-4 11 0 15 4-4 4-11 0-15',
  pause: 'M7 5v10M13 5v10',
  warning: 'M10 3.5l7.5 13h-15zM10 8.5v3.5M10 14.3h.01',
};

const KINDS = [
  [/^image\//, 'image'],
  [/^video\//, 'film'],
  [/^audio\//, 'sound'],
  [/^text\/|json|xml|javascript|pdf|msword|officedocument|opendocument/, 'text'],
  [/zip|tar|compressed|7z|rar/, 'pack'],
];

/** What a file is drawn as. */
export const drawingOf = (entry) => {
  if (entry.kind === 'directory') return 'folder';
  return KINDS.find(([type]) => type.test(entry.content_type ?? ''))?.[1] ?? 'file';
};

export const Icon = ({ name, size = 20 }) => html`
  <svg class="icon icon-${name}" viewBox="0 0 20 20" width=${size} height=${size} aria-hidden="true" focusable="false">
    <path d=${DRAWINGS[name]} />
  </svg>
`;
