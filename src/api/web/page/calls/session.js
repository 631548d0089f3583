/** Who is logged in. The token is this tab's alone, and gone with it. */
import { kept, store } from '../base/store.js';
import { bearer, get, post, refused } from './call.js';

/** `{token, username, user_id, admin, expires_at}`, or nothing. */
export const session = kept(sessionStorage, 'ringmaster.session', null);
/** A word about why one is asked to log in again. */
export const farewell = store(null);

bearer.set(session.get()?.token ?? null);
session.watch((value) => bearer.set(value?.token ?? null));
refused.watch(() => {
  if (!session.get()) return;
  farewell.set('session.ended');
  session.set(null);
});

/** With a one-time code for a password there is a new one as well. */
export async function logIn(username, password, newPassword) {
  const json = { username, password, ...(newPassword && { new_password: newPassword }) };
  const { token } = await post('/login', json, { stranger: true });
  await enter(token);
}

/** The page is of whoever has this token from now on. */
export async function enter(token) {
  const headers = { Authorization: `Bearer ${token}` };
  const account = await get('/account', {}, { stranger: true, headers });
  farewell.set(null);
  session.set({ ...account, token });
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
  session.set((known) => known && { ...known, ...account });
}

export async function logOut() {
  // Whether or not a node answers: the token is forgotten here.
  await post('/logout', undefined, { patience: 0 }).catch(() => {});
  session.set(null);
}
