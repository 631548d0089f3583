/** Where the reader is: in the part of the url that no node ever sees. */
import { store } from './store.js';

/** `{page, owner, path, rest, view}`: `owner` is whose tree it is, null for one's own; `view` the file that is shown. */
export const route = store(read());

addEventListener('hashchange', () => route.set(read()));

function read() {
  const [way, values] = location.hash.slice(2).split('?');
  // `/docs` is the page as well, opened where it tells of the interface.
  const first = location.pathname === '/docs' ? 'api' : '';
  const [page = first, ...rest] = way.split('/').filter(Boolean).map(plain);
  const view = new URLSearchParams(values).get('view');
  if (page === 'from') return { page: 'files', owner: rest[0] ?? null, path: `/${rest.slice(1).join('/')}`, rest, view };
  if (page === 'files' || page === '') return { page: 'files', owner: null, path: `/${rest.join('/')}`, rest, view };
  return { page, owner: null, path: '/', rest, view };
}

function plain(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

const written = (parts) => parts.filter(Boolean).map(encodeURIComponent).join('/');

/** The link to a directory. */
export function linkTo(path, owner) {
  return owner ? `#/from/${written([owner, ...path.split('/')])}` : `#/files/${written(path.split('/'))}`;
}

export const go = (link) => {
  location.hash = link;
};
