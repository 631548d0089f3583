export default {
  'files.showGrid': 'Zur Rasteransicht wechseln', 'files.showList': 'Zur Listenansicht wechseln', 'files.selection': 'Auswahl',
  'search.subfolders': 'Unterordner durchsuchen', 'search.continue': 'Weitersuchen', 'search.openFolder': 'Ordner {path} öffnen',
  'search.running': 'Suche läuft …',
  'search.done': (/** @type {{count: number}} */ { count }) => (count === 0 ? 'Keine Treffer.' : count === 1 ? '1 Treffer.' : '{count} Treffer.'),
  'search.full': 'Nur die ersten {count} Treffer werden angezeigt. Ein genauerer Name oder ein kleinerer Ordner grenzt die Suche ein.',
  'search.paused': 'Die Ergebnisse sind unvollständig: Es wurden noch nicht alle Unterordner durchsucht.',
  'search.failed': 'Die Suche ist fehlgeschlagen: {error}',
};
