/** Loads and saves the files of the editor. */
import { below, bytes, moment, nameOf } from '../base/format.js';
import { say } from '../base/words.js';
import { call, get } from '../calls/call.js';
import { read } from '../files/text.js';
import { another } from '../uploads/names.js';
import { decode } from './encoding.js';

/** Typing in a text area becomes slow above this size. */
const MAX_BYTES = 1_000_000;
const SAVE_MS = 120_000;
/** How many numbered names are tried for a copy. */
const MAX_COPY_NAMES = 100;

/**
 * @typedef {object} Stat A file as `/stat` describes it.
 * @property {number} file_id
 * @property {number} version
 * @property {number} size
 * @property {string} path
 * @property {string} owner
 * @property {string} permission
 * @property {string} content_type
 * @property {{owner: string, expires_at: string} | null} lock
 *
 * @typedef {import('./encoding.js').Decoded & {file: Stat}} Loaded One version of a file.
 * @typedef {Uint8Array<ArrayBuffer>} Bytes
 */

/** @type {(file: {file_id: number}) => Promise<Stat>} */
export const latest = (file) => get('/stat', { file_id: file.file_id });

/**
 * Throws unless the user can save changes to the file.
 *
 * @param {Stat} file
 */
export function checkWritable({ permission, owner, lock }) {
  if (permission === 'read') throw new Error(say('editor.readOnly', { owner }));
  if (lock) throw new Error(say('editor.lockedBy', { name: lock.owner, time: moment(lock.expires_at) }));
}

/**
 * Reads the version that `file` names. Throws if it is too large or is not UTF-8 text.
 *
 * @param {Stat} file
 * @returns {Promise<Loaded>}
 */
export async function load(file) {
  if (file.size > MAX_BYTES) throw new Error(say('editor.tooLarge', { limit: bytes(MAX_BYTES) }));
  const charset = /;\s*charset="?([^";\s]+)/i.exec(file.content_type)?.[1] ?? 'utf-8';
  const decoded = /^(utf-?8|us-ascii)$/i.test(charset) && decode((await read(file, {})).content);
  if (!decoded) throw new Error(say('editor.notUtf8'));
  return { ...decoded, file };
}

/** @type {(path: string, query: object, body: Bytes, headers: Record<string, string>) => Promise<Stat>} */
function send(path, query, body, headers) {
  if (body.length > MAX_BYTES) throw new Error(say('editor.textTooLarge', { limit: bytes(MAX_BYTES) }));
  return call('POST', path, { query, body, headers, limit: SAVE_MS });
}

/**
 * Creates a file. Without a media type, the server infers one from the name.
 *
 * @type {(path: string, owner: string | null, body: Bytes, type?: string) => Promise<Stat>}
 */
export const create = (path, owner, body, type) => send('/write', { path, owner }, body, type ? { 'Content-Type': type } : {});

/**
 * Writes the version after the one that `file` names. Fails with `version_conflict` if that is not the latest one.
 *
 * @type {(file: Stat, body: Bytes) => Promise<Stat>}
 */
export const update = (file, body) =>
  send('/update', { file_id: file.file_id }, body, { 'Content-Type': file.content_type, 'If-Match': `"${file.file_id}-${file.version}"` });

/**
 * Saves under a free name beside `file`, or in the user's own top folder if its folder does not allow that.
 *
 * @param {Stat} file
 * @param {Bytes} body
 */
export async function saveCopy(file, body) {
  /** @type {(first: string, owner: string | null) => Promise<Stat>} */
  const createFrom = async (first, owner) => {
    for (let path = first, tried = 1; ; path = another(path), tried += 1) {
      try {
        return await create(path, owner, body, file.content_type);
      } catch (error) {
        if (codeOf(error) !== 'already_exists' || tried === MAX_COPY_NAMES) throw error;
      }
    }
  };
  return createFrom(another(file.path), file.owner).catch((error) => {
    if (!['forbidden', 'not_found', 'locked', 'quota_exceeded', 'invalid_path'].includes(codeOf(error))) throw error;
    return createFrom(below('/', nameOf(file.path)), null);
  });
}

/** @type {(error: any) => string} */
export const codeOf = (error) => error?.code ?? '';
