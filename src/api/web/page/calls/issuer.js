/** Logging in by the issuer: the browser goes there, and comes back to `#/oidc` with a cookie that only a node can read. */
import { kept, store } from '../base/store.js';
import { post } from './call.js';
import { enter, session } from './session.js';

const told = document.querySelector('meta[name="issuer"]');

/** Its host, and where one begins; empty where there is none. */
export const issuer = { host: told?.content ?? '', begin: told?.dataset.begin ?? '' };

/** The id of the user who asked to link an account. No other site, and no login in another tab, can cause a link. */
const links = kept(sessionStorage, 'ringmaster.links', null);

/** The cookie is for the node that the browser came back to, and a code is good for one attempt. */
const ONCE = { credentials: 'same-origin', patience: -1 };

export function goAndLink() {
  const { origin } = new URL(issuer.begin);
  // One comes back to that address, where this tab is not logged in: it is done from there.
  if (origin !== location.origin) return location.assign(`${origin}/#/you`);
  links.set(session.get().user_id);
  return location.assign(issuer.begin);
}

/** Why the last attempt came to nothing. */
export const refusal = store(null);

/** Ends what the browser has come back from. Answers with where the reader goes on. */
export async function comeBack() {
  const link = links.get();
  links.set(null);
  refusal.set(null);
  try {
    if (!session.get()) {
      const { token } = await post('/oidc/login', {}, { ...ONCE, stranger: true });
      await enter(token);
    } else if (link === session.get().user_id) {
      await post('/oidc/link', {}, ONCE);
    }
  } catch (error) {
    refusal.set(error);
  }
  return link ? '#/you' : '#/';
}
