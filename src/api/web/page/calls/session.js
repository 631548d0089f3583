/**
 * Who is logged in. All tabs of an origin share one login.
 *
 * A loaded page serves one user only, because modules cache listings, tickets and queued uploads. When another user logs in,
 * here or in another tab, the page is loaded again and never sees that user's token.
 */
import { kept, store } from '../base/store.js';
import { bearer, get, post, refused } from './call.js';
import { nodes } from './nodes.js';
import { readLogin, watchLogin, writeLogin } from './storedLogin.js';

const PROBE_MS = 3_000;

/** `{token, username, user_id, admin, expires_at}`, or nothing. */
export const session = store(readLogin());
/** The key of a message that says why the user has to log in again. */
export const farewell = store(null);
/** Whether the next login outlasts the browser session. Stored, so that it survives the redirects of single sign-on. */
export const stay = kept(sessionStorage, 'ringmaster.stay', false);

/** The id of the user whose data this page may hold. */
let owner = session.get()?.user_id;

bearer.set(session.get()?.token ?? null);
session.watch((value) => bearer.set(value?.token ?? null));

watchLogin((login) => {
  if (!login && session.get()) farewell.set('session.ended');
  adopt(login);
});

refused.watch(async ({ token }) => {
  if (token !== bearer.get()) return;
  // A follower that lags behind rejects a new token on the status routes. `/account` is answered from the current state.
  const hasEnded = await accountOf(token).then(() => false, (error) => error.status === 401);
  if (!hasEnded || token !== bearer.get()) return;
  farewell.set('session.ended');
  forget(token);
});

const as = (token) => ({ stranger: true, headers: { Authorization: `Bearer ${token}` } });
const accountOf = (token) => get('/account', {}, as(token));

function adopt(login) {
  if (login && owner !== undefined && login.user_id !== owner) {
    session.set(null);
    startAfresh();
    return;
  }
  if (login) {
    owner = login.user_id;
    farewell.set(null);
  }
  session.set(login);
}

/** Loads the page again: from the current node if its own is down, where the user has to log in once more. */
async function startAfresh() {
  const { at } = nodes.get();
  const probe = () => fetch('/healthz', { signal: AbortSignal.timeout(PROBE_MS), cache: 'no-store' }).then(() => true, () => false);
  if (at !== location.origin && !(await probe())) {
    location.replace(at);
    return;
  }
  // The address names a folder of the previous user.
  history.replaceState(null, '', location.pathname);
  location.reload();
}

function forget(token) {
  // Another tab may have stored a newer login.
  if (readLogin()?.token === token) writeLogin(null);
  session.set(null);
}

/** With a one-time code for a password there is a new one as well. */
export async function logIn(username, password, newPassword) {
  const json = { username, password, ...(newPassword && { new_password: newPassword }) };
  const { token } = await post('/login', json, { stranger: true });
  await enter(token);
}

/** Logs every tab in with this token. */
export async function enter(token) {
  const login = { ...(await accountOf(token)), token };
  writeLogin(login, stay.get());
  stay.set(false);
  adopt(login);
}

/** `code` is the setup code, or an invitation; each has its form. */
export async function signUp(username, password, code) {
  const plain = code?.trim();
  const by = plain && (/^[0-9a-f]{40}$/.test(plain) ? { invite: plain } : { setup_code: plain });
  await post('/signup', { username, password, ...by }, { stranger: true });
  await logIn(username, password);
}

/** Rights may have changed since the login. */
export async function renewSession() {
  const account = await get('/account');
  session.set((known) => (known?.user_id === account.user_id ? { ...known, ...account } : known));
}

/** Logs every tab out at once, and then ends the session at any node that responds. */
export async function logOut() {
  const token = bearer.get();
  forget(token);
  await post('/logout', undefined, as(token)).catch(() => {});
}
