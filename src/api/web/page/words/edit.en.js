/** @type {(one: string, more: string) => (values: {count: number}) => string} */
const many = (one, more) => ({ count }) => (count === 1 ? one : more);

export default {
  // Viewing and editing.
  'viewer.source': 'Source', 'details.uploaded': 'Uploaded', 'compare.cut': 'Only the first {count} lines of the comparison are shown.',
  'markdown.tooComplex': 'This document is too long or too complex to format, so its source is shown.',
  'markdown.unavailable': 'The Markdown formatter did not load, so the source is shown. Reload the page to try again.',
  'markdown.task': 'Task', 'markdown.image': '[Image: {name}]', 'markdown.notFound': 'not found, or not shared with you',
  'editor.new': 'New text file', 'editor.new.hint': 'A name that ends in .md is displayed as Markdown.',
  'editor.edit': 'Edit', 'editor.title': 'Edit {name}', 'editor.content': 'File content',
  'editor.saving': 'Saving…', 'editor.saved': 'Saved', 'editor.savedAs': 'Saved as {path}', 'editor.saveCopy': 'Save as a copy',
  'editor.unsaved': 'Unsaved changes', 'editor.unsaved.ask': 'Save your changes to {name}?', 'editor.discard': 'Discard', 'editor.continue': 'Keep editing',
  'editor.readOnly': 'This file is shared with you read-only. Ask {owner} for permission to edit it, or edit a copy.',
  'editor.lockedBy': 'This file is locked by {name} until {time}. You can edit it when the lock is released.',
  'editor.tooLarge': 'Files larger than {limit} cannot be edited in the browser. Download the file to edit it.',
  'editor.notUtf8': 'This file is not UTF-8 text, and saving it here could damage it. Download the file to edit it.',
  'editor.textTooLarge': 'Not saved: the text exceeds the editor’s limit of {limit}. Shorten it and save again.',
  'editor.locked': 'Not saved: the file or its folder is locked. Save again when the lock is released.',
  'editor.forbidden': 'Not saved: you no longer have permission to edit this file.',
  'editor.gone': 'Not saved: the file was deleted, or is no longer shared with you.',
  'conflict.title': '{name} was changed while you were editing', 'conflict.text': 'Your changes are not saved yet.',
  'conflict.legend': 'Lines marked − are only in the stored file. Lines marked + are only in your text.',
  'conflict.unreadable': 'The stored file could not be loaded as text for comparison.',
  'conflict.reload': 'Discard mine and reload', 'conflict.overwrite': 'Overwrite',

  // Names, downloads and the trash.
  'name.empty': 'Enter a name.', 'name.slash': 'A name cannot contain a slash (/).', 'name.dots': 'The names “.” and “..” are reserved.',
  'download.tooMany': 'This selection is too large for one download. Select fewer items, or download the whole folder.',
  'download.oneFolder': 'Items that are downloaded together must be in the same folder.',
  'files.deleted.shared': many('Moved {name} to {owner}’s trash. Only {owner} can restore it.', 'Moved {count} items to {owner}’s trash. Only {owner} can restore them.'),
  'files.deleted.noTrash': many('Permanently deleted {name}. The trash is turned off for this folder.', 'Permanently deleted {count} items. The trash is turned off for this folder.'),
  'trash.restoreMany': 'Restore {count} selected', 'trash.restoredMany': many('Restored 1 item.', 'Restored {count} items.'),
  'trash.eraseMany': 'Delete {count} selected permanently',
  'trash.eraseMany.ask': many('The selected item and all its versions will be deleted permanently.', 'The {count} selected items and all their versions will be deleted permanently.'),
};
