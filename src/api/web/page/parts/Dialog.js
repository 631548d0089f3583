/** What asks for an answer before anything else goes on. The browser keeps the focus in it and brings it back. */
import { store, useStore } from '../base/store.js';
import { say } from '../base/words.js';
import { html, useLayoutEffect, useRef } from '../base/preact.js';
import { Icon } from './Icon.js';

const opened = store([]);

/** Shows `Part` with `values` and a function `close`; answers what that is called with. */
export function ask(Part, values = {}) {
  return new Promise((done) => {
    const entry = { Part, values };
    entry.close = (answer) => {
      opened.set((all) => all.filter((other) => other !== entry));
      done(answer);
    };
    opened.set((all) => [...all, entry]);
  });
}

/** All that are open; stands once, at the end of the page. */
export const Dialogs = () =>
  useStore(opened).map((entry, at) => html`<${entry.Part} key=${at} ...${entry.values} close=${entry.close} />`);

/** The body is a `section`, so that headers and footers in it are not landmarks of the page. */
export function Dialog({ title, close, kind = '', children }) {
  const frame = useRef(null);
  useLayoutEffect(() => {
    const dialog = frame.current;
    dialog.showModal();
    // The first field, rather than the button that closes.
    dialog.querySelector('[data-first], input:not([type=hidden]), select, textarea')?.focus();
    return () => dialog.close();
  }, []);
  const beside = (event) => event.target === frame.current && close();
  const cancel = (event) => {
    event.preventDefault();
    close();
  };
  return html`
    <dialog ref=${frame} class="dialog ${kind}" aria-label=${title} onCancel=${cancel} onMouseDown=${beside}>
      <section class="dialog-body">
        <header>
          <h2>${title}</h2>
          <button type="button" class="plain" aria-label=${say('close')} onClick=${() => close()}><${Icon} name="close" /></button>
        </header>
        ${children}
      </section>
    </dialog>
  `;
}
