/** Turns the API's errors into messages in the user's language, chosen by error code. */
import { hasWords, say } from '../base/words.js';

/** Codes with many causes. The server's English explanation follows the translated message, because only it names the cause. */
const EXPLAINED = ['invalid_request', 'invalid_path', 'forbidden', 'too_large', 'too_many_requests', 'change_under_way'];
/** Routes whose 409 is about the path in the request. */
const CREATES = ['/move', '/copy', '/mkdir'];
/** Advice for other interfaces: a route, a command, an HTTP header or a file of the manual. */
const FOREIGN_HINT = /\b(?:GET|HEAD|POST|PUT|PATCH|DELETE|use|see|with|by) \/|`|docs\/|Idempotency-Key|If-Match/;

/**
 * The clauses of `detail` before the first that is meant for another interface, as a sentence.
 * @param {string} detail
 */
function explanation(detail) {
  const clauses = detail.split(/(?<=[:;]) /);
  const end = clauses.findIndex((clause) => FOREIGN_HINT.test(clause));
  const text = (end < 0 ? clauses : clauses.slice(0, end)).join(' ').replace(/[:;.]$/, '');
  return text && `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;
}

/**
 * @param {{ code: string, detail?: string, request_id?: string }} problem the body of an error response
 * @param {{ path?: string, json?: { to?: string, path?: string } }} request
 * @returns {string}
 */
export function messageOf({ code, detail = '', request_id: request }, { path = '', json }) {
  const name = CREATES.includes(path) && (json?.to ?? json?.path)?.split('/').at(-1);
  if (code === 'already_exists' && name) return say('problem.taken', { name });
  const [general, specific] = [`problem.${code}`, `problem.${code}${path}`];
  const isSpecific = path !== '' && hasWords(specific);
  // A node of a later release may send a code that this page does not know.
  if (!hasWords(general)) return explanation(detail) || code;
  const message = say(isSpecific ? specific : general, { request });
  const isExplained = isSpecific ? code === 'unauthenticated' && path.startsWith('/oidc/') : EXPLAINED.includes(code);
  return isExplained ? `${message} ${explanation(detail)}`.trim() : message;
}
