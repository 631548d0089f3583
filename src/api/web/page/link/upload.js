/** The page of an upload link: sends the chosen or dropped files, a few at a time, and reports the result of each. */

/** A link accepts eight uploads at a time, which leaves room for other visitors. */
const AT_ONCE = 2;
/** Attempts per file, when the node is busy or the connection fails. */
const ATTEMPTS = 5;
const RETRY_MS = 1500;
/** Files that are taken from one drop or choice. Each gets a row. */
const MAX_AT_A_TIME = 1000;

const zone = /** @type {HTMLElement} */ (document.querySelector('.public-drop'));
const picker = /** @type {HTMLInputElement} */ (zone.querySelector('input'));
const list = /** @type {HTMLElement} */ (document.querySelector('.sent'));
const summary = /** @type {HTMLElement} */ (document.querySelector('[role=status]'));
const base = `${location.origin}${location.pathname}/`;

/** @typedef {{file: File, state: HTMLElement, progress: HTMLProgressElement}} Upload */

/** @type {Upload[]} */
const waiting = [];
const counts = { running: 0, done: 0, failed: 0 };

function report() {
  const left = waiting.length + counts.running;
  const parts = [`${counts.done} ${counts.done === 1 ? 'file' : 'files'} uploaded`];
  if (counts.failed > 0) parts.push(`${counts.failed} failed`);
  if (left > 0) parts.push(`${left} remaining`);
  summary.textContent = `${parts.join(', ')}.`;
}

/**
 * Adds a row for a file and returns the element that shows its state.
 * @param {string} name
 */
function addRow(name) {
  const row = document.createElement('li');
  const state = Object.assign(document.createElement('small'), { textContent: 'Waiting' });
  row.append(Object.assign(document.createElement('bdi'), { textContent: name }), state);
  list.append(row);
  return state;
}

/**
 * @param {HTMLElement} state
 * @param {string} detail
 */
function fail(state, detail) {
  counts.failed += 1;
  state.className = 'failure';
  state.textContent = `${detail.charAt(0).toUpperCase()}${detail.slice(1)}.`;
}

/**
 * One attempt. Only `XMLHttpRequest` reports the progress of an upload. Status 0 means that no response came.
 * @param {Upload} upload
 * @param {string} key
 * @returns {Promise<{status: number, detail: string}>}
 */
function put({ file, progress }, key) {
  return new Promise((resolve) => {
    const request = new XMLHttpRequest();
    request.open('PUT', base + encodeURIComponent(file.name));
    request.setRequestHeader('Idempotency-Key', key);
    request.setRequestHeader('Content-Type', 'application/octet-stream');
    request.responseType = 'json';
    request.upload.onprogress = ({ loaded, total }) => {
      progress.value = total > 0 ? loaded / total : 0;
    };
    request.onloadend = () => {
      const fallback = request.status === 0 ? 'the connection failed: try again' : `the upload failed with status ${request.status}`;
      resolve({ status: request.status, detail: request.response?.detail ?? fallback });
    };
    request.send(file);
  });
}

/** @param {Upload} upload */
async function send(upload) {
  // Every attempt has the same key, so a lost response does not store the file twice.
  const key = crypto.getRandomValues(new Uint32Array(4)).join('-');
  upload.state.textContent = 'Uploading';
  upload.state.after(upload.progress);
  let result = await put(upload, key);
  for (let attempt = 1; attempt < ATTEMPTS && [0, 429, 502, 503, 504].includes(result.status); attempt += 1) {
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS * attempt));
    result = await put(upload, key);
  }
  upload.progress.remove();
  if (result.status !== 201) return fail(upload.state, result.detail);
  counts.done += 1;
  upload.state.textContent = 'Uploaded';
}

function advance() {
  while (counts.running < AT_ONCE && waiting.length > 0) {
    counts.running += 1;
    send(/** @type {Upload} */ (waiting.shift())).finally(() => {
      counts.running -= 1;
      advance();
    });
  }
  report();
}

/** @param {File[]} files */
function enqueue(files) {
  if (files.length > MAX_AT_A_TIME) {
    fail(addRow(`${files.length} files`), `choose at most ${MAX_AT_A_TIME} files at a time`);
    return report();
  }
  for (const file of files) {
    const progress = Object.assign(document.createElement('progress'), { ariaLabel: file.name, value: 0 });
    waiting.push({ file, state: addRow(file.name), progress });
  }
  advance();
}

picker.addEventListener('change', () => {
  enqueue([...(picker.files ?? [])]);
  picker.value = '';
});
// The whole page takes a drop: a file that misses the zone would otherwise replace the page.
addEventListener('dragover', (event) => {
  event.preventDefault();
  zone.classList.add('over');
});
addEventListener('dragleave', () => zone.classList.remove('over'));
addEventListener('drop', (event) => {
  event.preventDefault();
  zone.classList.remove('over');
  const files = [];
  for (const item of event.dataTransfer?.items ?? []) {
    const file = item.getAsFile();
    if (file && item.webkitGetAsEntry()?.isDirectory) fail(addRow(file.name), 'folders cannot be uploaded: send their files, or a zip archive');
    else if (file) files.push(file);
  }
  enqueue(files);
});
addEventListener('beforeunload', (event) => {
  if (counts.running > 0) event.preventDefault();
});
for (const url of document.querySelectorAll('details var')) url.replaceWith(base.slice(0, -1));

export {};
