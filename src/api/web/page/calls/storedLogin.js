/**
 * Stores the login where all tabs of this origin find it: in `localStorage`.
 *
 * A login that must end with the browser session is masked with a one-time pad, and the pad is a session cookie. The browser
 * drops the cookie when it quits, and what remains on disk is unreadable. The cookie alone authenticates nothing, so it neither
 * enables cross-site requests nor helps another service on this host, which receives it too.
 */

/** @typedef {{ token: string, user_id: number, username: string, admin: boolean }} Login */

const KEY = 'ringmaster.login';
/** Cookies ignore the port, and `localStorage` does not. */
const COOKIE = `ringmaster-tabs-${location.port || location.protocol.slice(0, -1)}`;
/** Another tab's cookie may become visible a moment after its write to `localStorage`. */
const COOKIE_DELAY_MS = 300;

/** @param {Uint8Array} bytes */
const toHex = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');
/** @param {string} text */
const fromHex = (text) => Uint8Array.from(text.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
/** @type {(bytes: Uint8Array, pad: Uint8Array) => Uint8Array} */
const xor = (bytes, pad) => bytes.map((byte, at) => byte ^ (pad[at] ?? 0));

/** @param {string} pad empty to delete the cookie */
function setPad(pad) {
  const attributes = `${location.protocol === 'https:' ? '; Secure' : ''}${pad ? '' : '; Max-Age=0'}`;
  // biome-ignore lint/suspicious/noDocumentCookie: the Cookie Store API is asynchronous and needs HTTPS
  document.cookie = `${COOKIE}=${pad}; Path=/; SameSite=Strict${attributes}`;
}

/** The stored text that this tab has last read successfully or written. */
let current = localStorage.getItem(KEY);

/** @returns {Login | null} */
export function readLogin() {
  try {
    const { login, masked } = JSON.parse(localStorage.getItem(KEY) ?? '{}');
    const pad = document.cookie.split('; ').find((cookie) => cookie.startsWith(`${COOKIE}=`))?.slice(COOKIE.length + 1);
    const found = masked && pad ? JSON.parse(new TextDecoder().decode(xor(fromHex(masked), fromHex(pad)))) : login;
    return typeof found?.token === 'string' ? found : null;
  } catch {
    // The pad belongs to another login.
    return null;
  }
}

/**
 * @param {Login | null} login
 * @param {boolean} [stay] whether the login outlasts the browser session
 */
export function writeLogin(login, stay = false) {
  const bytes = new TextEncoder().encode(JSON.stringify(login));
  const pad = crypto.getRandomValues(new Uint8Array(bytes.length));
  setPad(login && !stay ? toHex(pad) : '');
  try {
    localStorage.removeItem(KEY);
    if (login) localStorage.setItem(KEY, JSON.stringify(stay ? { login } : { masked: toHex(xor(bytes, pad)) }));
  } catch {
    // The storage is full: the login lasts as long as this tab.
  }
  current = localStorage.getItem(KEY);
}

/** @param {(login: Login | null) => void} changed called when another tab logs in or out */
export function watchLogin(changed) {
  const compare = () => {
    const stored = localStorage.getItem(KEY);
    if (stored === current) return;
    const login = readLogin();
    if (login || stored === null) current = stored;
    changed(login);
  };
  addEventListener('storage', () => {
    compare();
    setTimeout(compare, COOKIE_DELAY_MS);
  });
  // A frozen tab, or one in the back-forward cache, misses storage events.
  document.addEventListener('visibilitychange', compare);
}
