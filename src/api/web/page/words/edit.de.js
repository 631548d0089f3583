/** @type {(one: string, more: string) => (values: {count: number}) => string} */
const many = (one, more) => ({ count }) => (count === 1 ? one : more);

export default {
  // Viewing and editing.
  'viewer.source': 'Quelltext', 'details.uploaded': 'Hochgeladen', 'compare.cut': 'Nur die ersten {count} Zeilen des Vergleichs werden angezeigt.',
  'markdown.tooComplex': 'Dieses Dokument ist zu lang oder zu komplex zum Formatieren. Stattdessen wird der Quelltext angezeigt.',
  'markdown.unavailable': 'Die Markdown-Formatierung wurde nicht geladen. Stattdessen wird der Quelltext angezeigt. Lade die Seite neu, um es erneut zu versuchen.',
  'markdown.task': 'Aufgabe', 'markdown.image': '[Bild: {name}]', 'markdown.notFound': 'nicht gefunden oder nicht für dich freigegeben',
  'editor.new': 'Neue Textdatei', 'editor.new.hint': 'Eine Datei mit der Endung .md wird als Markdown angezeigt.',
  'editor.edit': 'Bearbeiten', 'editor.title': '{name} bearbeiten', 'editor.content': 'Dateiinhalt',
  'editor.saving': 'Wird gespeichert …', 'editor.saved': 'Gespeichert', 'editor.savedAs': 'Gespeichert als {path}', 'editor.saveCopy': 'Als Kopie speichern',
  'editor.unsaved': 'Ungespeicherte Änderungen', 'editor.unsaved.ask': 'Änderungen an {name} speichern?', 'editor.discard': 'Verwerfen', 'editor.continue': 'Weiter bearbeiten',
  'editor.readOnly': 'Diese Datei ist für dich nur zum Lesen freigegeben. Bitte {owner} um die Berechtigung zum Bearbeiten oder bearbeite eine Kopie.',
  'editor.lockedBy': 'Diese Datei ist von {name} bis {time} gesperrt. Du kannst sie bearbeiten, sobald die Sperre aufgehoben ist.',
  'editor.tooLarge': 'Dateien über {limit} lassen sich nicht im Browser bearbeiten. Lade die Datei zum Bearbeiten herunter.',
  'editor.notUtf8': 'Diese Datei ist kein UTF-8-Text und könnte beim Speichern beschädigt werden. Lade sie zum Bearbeiten herunter.',
  'editor.textTooLarge': 'Nicht gespeichert: Der Text überschreitet die Grenze des Editors von {limit}. Kürze ihn und speichere erneut.',
  'editor.locked': 'Nicht gespeichert: Die Datei oder ihr Ordner ist gesperrt. Speichere erneut, sobald die Sperre aufgehoben ist.',
  'editor.forbidden': 'Nicht gespeichert: Du hast keine Berechtigung mehr, diese Datei zu bearbeiten.',
  'editor.gone': 'Nicht gespeichert: Die Datei wurde gelöscht oder ist nicht mehr für dich freigegeben.',
  'conflict.title': '{name} wurde während der Bearbeitung geändert', 'conflict.text': 'Deine Änderungen sind noch nicht gespeichert.',
  'conflict.legend': 'Zeilen mit − stehen nur in der gespeicherten Datei, Zeilen mit + nur in deinem Text.',
  'conflict.unreadable': 'Die gespeicherte Datei ließ sich nicht als Text zum Vergleich laden.',
  'conflict.reload': 'Verwerfen und neu laden', 'conflict.overwrite': 'Überschreiben',

  // Names, downloads and the trash.
  'name.empty': 'Gib einen Namen ein.', 'name.slash': 'Ein Name darf keinen Schrägstrich (/) enthalten.', 'name.dots': 'Die Namen „.“ und „..“ sind reserviert.',
  'download.tooMany': 'Diese Auswahl ist zu groß für einen Download. Wähle weniger Elemente aus oder lade den ganzen Ordner herunter.',
  'download.oneFolder': 'Elemente, die gemeinsam heruntergeladen werden, müssen im selben Ordner liegen.',
  'files.deleted.shared': many('{name} wurde in den Papierkorb von {owner} verschoben. Nur {owner} kann das Element wiederherstellen.', '{count} Elemente wurden in den Papierkorb von {owner} verschoben. Nur {owner} kann sie wiederherstellen.'),
  'files.deleted.noTrash': many('{name} wurde endgültig gelöscht. Der Papierkorb ist für diesen Ordner deaktiviert.', '{count} Elemente wurden endgültig gelöscht. Der Papierkorb ist für diesen Ordner deaktiviert.'),
  'trash.restoreMany': '{count} ausgewählte wiederherstellen', 'trash.restoredMany': many('1 Element wurde wiederhergestellt.', '{count} Elemente wurden wiederhergestellt.'),
  'trash.eraseMany': '{count} ausgewählte endgültig löschen',
  'trash.eraseMany.ask': many('Das ausgewählte Element wird mit allen Versionen endgültig gelöscht.', 'Die {count} ausgewählten Elemente werden mit allen Versionen endgültig gelöscht.'),
};
