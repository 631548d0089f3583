/** Files from wherever a person takes them: `{file, path}` with the path below where they go to. */

/** The end of the year 9999, the latest time that the cluster stores. */
const MAX_MTIME_MS = 253_402_300_799_999;

/** A file's modification time in seconds since 1970, as text. Null if the cluster cannot store it. */
export const mtimeOf = ({ lastModified: ms }) => (ms >= 0 && ms <= MAX_MTIME_MS ? (ms / 1000).toFixed(3) : null);

/** What was dropped, folders with all that is in them. Empty folders come as `{path}`. */
export async function dropped(transfer) {
  // All have to be asked at once: afterwards the browser forgets them.
  const entries = [...transfer.items].filter((item) => item.kind === 'file').map((item) => item.webkitGetAsEntry?.() ?? item.getAsFile());
  const found = [];
  for (const entry of entries) {
    if (entry instanceof File) found.push({ file: entry, path: entry.name });
    else if (entry) await walk(entry, '', found);
  }
  return found;
}

async function walk(entry, base, found) {
  const path = base + entry.name;
  if (entry.isFile) {
    const file = await new Promise((done, failed) => entry.file(done, failed));
    found.push({ file, path });
    return;
  }
  const reader = entry.createReader();
  let empty = true;
  for (;;) {
    // A hundred at a time, until there are none.
    const children = await new Promise((done, failed) => reader.readEntries(done, failed));
    if (children.length === 0) break;
    empty = false;
    for (const child of children) await walk(child, `${path}/`, found);
  }
  if (empty) found.push({ path });
}

/** Has the user choose files, or a folder. */
export function choose({ folder = false, multiple = true } = {}) {
  return new Promise((done) => {
    const input = document.createElement('input');
    Object.assign(input, { type: 'file', multiple, webkitdirectory: folder });
    input.onchange = () => done([...input.files].map((file) => ({ file, path: file.webkitRelativePath || file.name })));
    input.oncancel = () => done([]);
    input.click();
  });
}
