/** Sizes, times and rates, as people read them. */
import { language, say } from './words.js';

const UNITS = ['B', 'kB', 'MB', 'GB', 'TB', 'PB'];

/** `12.3 MB`: decimal units, as disks and file managers have them. */
export function bytes(count) {
  if (count == null) return '';
  let [value, unit] = [count, 0];
  while (value >= 999.5 && unit < UNITS.length - 1) {
    value /= 1000;
    unit += 1;
  }
  const digits = unit === 0 || value >= 99.5 ? 0 : 1;
  const text = value.toLocaleString(language(), { minimumFractionDigits: 0, maximumFractionDigits: digits });
  return `${text}\u00a0${UNITS[unit]}`;
}

export const rate = (perSecond) => `${bytes(Math.round(perSecond))}/s`;

export const number = (count) => (count ?? 0).toLocaleString(language());

/** `about 2 min`. */
export function duration(seconds) {
  if (seconds < 60) return say('time.seconds', { count: Math.max(1, Math.round(seconds)) });
  if (seconds < 3600) return say('time.minutes', { count: Math.round(seconds / 60) });
  if (seconds < 48 * 3600) return say('time.hours', { count: Math.round(seconds / 3600) });
  return say('time.days', { count: Math.round(seconds / 86400) });
}

const shown = new Map();

function format(kind, options) {
  const key = language() + kind;
  if (!shown.has(key)) shown.set(key, new Intl.DateTimeFormat(language(), options));
  return shown.get(key);
}

/** Today's time, this year's day, or the date. */
export function when(text) {
  if (!text) return '';
  const at = new Date(text);
  const now = new Date();
  if (at.toDateString() === now.toDateString()) return format('time', { hour: 'numeric', minute: '2-digit' }).format(at);
  if (at.getFullYear() === now.getFullYear()) return format('day', { day: 'numeric', month: 'short' }).format(at);
  return format('date', { day: 'numeric', month: 'short', year: 'numeric' }).format(at);
}

/** All of it, for those who ask. */
export function moment(text) {
  if (!text) return '';
  return format('moment', { dateStyle: 'medium', timeStyle: 'short' }).format(new Date(text));
}

export const clock = (at) => format('clock', { hour: 'numeric', minute: '2-digit', second: '2-digit' }).format(at);

/** Seconds from now on; less than nothing for what is past. */
export const until = (text) => (new Date(text) - Date.now()) / 1000;

/** The last part of a path; of the root nothing. */
export const nameOf = (path) => path.slice(path.lastIndexOf('/') + 1);

/** The directory that a path is in. */
export const above = (path) => path.slice(0, path.lastIndexOf('/')) || '/';

/** A path below a directory. */
export const below = (directory, name) => (directory === '/' ? `/${name}` : `${directory}/${name}`);
