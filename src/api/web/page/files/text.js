/** Files that are texts, and what they say. */
import { nameOf } from '../base/format.js';
import { call } from '../calls/call.js';

/** Of a longer text this much is shown. */
export const TEXT_BYTES = 512 * 1024;
const TYPES = /^text\/|\+(json|xml|yaml)$|^application\/(x-)?(json|ndjson|xml|javascript|yaml|toml|sh|shellscript|sql|tex)$/;
/** Names of text files, whatever their media type says. */
const NAMES = /\.(txt|md|markdown|log|csv|tsv|ini|conf|cfg|toml|ya?ml|json|xml|html?|css|m?js|rs|py|go|c|h|cpp|java|kt|rb|pl|sh|sql|tex|diff|patch)$|^(README|LICENSE|Makefile|Dockerfile)$/i;

/** The media type without its parameters. */
export const typeOf = (file) => (file.content_type ?? '').split(';')[0].trim().toLowerCase();

export const isText = (file) => TYPES.test(typeOf(file)) || NAMES.test(nameOf(file.path));

export const isMarkdown = (file) => typeOf(file) === 'text/markdown' || /\.(md|markdown)$/i.test(file.path);

export const read = (file, headers, signal) =>
  call('GET', '/read', { query: { file_id: file.file_id, version: file.version }, headers, signal, whole: true, limit: 120_000 });

/** What a text begins with: all of it, where it is no longer than `TEXT_BYTES`. */
export async function beginning(file, signal) {
  if (file.size === 0) return '';
  const { content } = await read(file, { Range: `bytes=0-${TEXT_BYTES - 1}` }, signal);
  return new TextDecoder().decode(content);
}
