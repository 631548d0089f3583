/** Opens the editor. It is a dialog, so neither navigation nor a change of the listing can close it. */
import { below } from '../base/format.js';
import { html } from '../base/preact.js';
import { store } from '../base/store.js';
import { say } from '../base/words.js';
import { changed } from '../files/listing.js';
import { isText } from '../files/text.js';
import { Dialog, ask } from '../parts/Dialog.js';
import { Field, Form } from '../parts/Form.js';
import { checkedName } from '../uploads/names.js';
import { Editor } from './Editor.js';
import { checkWritable, codeOf, create, latest, load } from './storage.js';

/** The draft of the open editor, or null. It is kept outside the component, so that it outlasts an expired session. */
export const editing = store(null);

addEventListener('beforeunload', (event) => {
  const draft = editing.get();
  if (draft && draft.text !== draft.base.text) event.preventDefault();
});

/**
 * Opens the latest version of a file. Throws if it cannot be edited.
 *
 * @param {{file_id: number}} entry
 */
export async function edit(entry) {
  const file = await latest(entry);
  checkWritable(file);
  const base = await load(file);
  if (editing.get()) return;
  /** @type {import('./Editor.js').Draft} */
  const draft = { base, text: base.text };
  editing.set(draft);
  ask(Editor, { draft }).then(() => editing.set(null));
}

/**
 * Asks for a name, creates an empty file and opens it.
 *
 * @param {string} directory
 * @param {string | null} owner
 */
export async function newTextFile(directory, owner) {
  const file = await ask(NewFileDialog, { directory, owner });
  if (!file) return;
  changed();
  await edit(file);
}

/** @param {{directory: string, owner: string | null, close: (file?: object) => void}} props */
function NewFileDialog({ directory, owner, close }) {
  /** @param {{name: string}} fields */
  const work = (fields) => {
    const name = checkedName(fields.name);
    const path = below(directory, name);
    // If the name does not mark the file as text, its media type has to.
    const type = isText({ path }) ? undefined : 'text/plain; charset=utf-8';
    return create(path, owner, new Uint8Array(), type).catch((error) => {
      throw codeOf(error) === 'already_exists' ? new Error(say('problem.taken', { name })) : error;
    });
  };
  return html`
    <${Dialog} title=${say('editor.new')} close=${close}>
      <${Form} label=${say('create')} cancel=${close} done=${close} work=${work}>
        <${Field} name="name" label=${say('name')} hint=${say('editor.new.hint')} required autocomplete="off" maxlength="255" />
      <//>
    <//>
  `;
}
