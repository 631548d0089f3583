/** The preview on the landing page of a link: loads text and PDF files, and replaces a preview that the browser cannot show. */

/** The part of a text file that is shown. */
const TEXT_BYTES = 256 * 1024;

const frame = /** @type {HTMLElement} */ (document.querySelector('.public-preview'));

/** @param {string} text */
function note(text) {
  return Object.assign(document.createElement('p'), { className: 'about', textContent: text });
}

const giveUp = () => frame.replaceChildren(note('This browser cannot show a preview of this file.'));

/**
 * @param {string} url
 * @param {HeadersInit} headers
 */
async function load(url, headers) {
  const response = await fetch(url, { headers });
  if (!response.ok) throw new Error(`status ${response.status}`);
  return response;
}

/** @param {string} url */
async function showText(url) {
  const bytes = await (await load(url, { Range: `bytes=0-${TEXT_BYTES}` })).arrayBuffer();
  const isCut = bytes.byteLength > TEXT_BYTES;
  const textContent = new TextDecoder().decode(bytes.slice(0, TEXT_BYTES), { stream: isCut });
  frame.replaceChildren(Object.assign(document.createElement('pre'), { textContent }));
  if (isCut) frame.append(note('This is the beginning of the file. Download it to see the rest.'));
}

/**
 * Browsers do not show a PDF from a sandboxed response. The type of the blob is fixed here, so the bytes cannot become a page.
 * @param {string} url
 */
async function showPdf(url) {
  if (!navigator.pdfViewerEnabled) return giveUp();
  const blob = new Blob([await (await load(url, {})).blob()], { type: 'application/pdf' });
  frame.replaceChildren(Object.assign(document.createElement('iframe'), { src: URL.createObjectURL(blob), title: document.title }));
}

const shown = /** @type {HTMLElement} */ (frame.firstElementChild);
if (shown.dataset.text) showText(shown.dataset.text).catch(giveUp);
if (shown.dataset.pdf) showPdf(shown.dataset.pdf).catch(giveUp);
shown.addEventListener('error', giveUp);
// The element may have failed before this script ran.
if (shown instanceof HTMLMediaElement && shown.error) giveUp();
if (shown instanceof HTMLImageElement) shown.decode().catch(giveUp);

export {};
