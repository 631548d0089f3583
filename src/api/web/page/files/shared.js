/** What others have shared with the reader. */
import { store } from '../base/store.js';
import { get } from '../calls/call.js';

/** The tops of it; null before anybody has asked. */
export const shared = store(null);

export async function loadShared(signal) {
  const files = [];
  let cursor = null;
  do {
    const page = await get('/shared', { cursor, limit: 1000 }, { signal });
    files.push(...page.files);
    cursor = page.next_cursor;
  } while (cursor);
  shared.set(files);
}
