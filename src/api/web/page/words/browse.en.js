export default {
  'files.showGrid': 'Switch to grid view', 'files.showList': 'Switch to list view', 'files.selection': 'Selection',
  'search.subfolders': 'Search subfolders', 'search.continue': 'Continue searching', 'search.openFolder': 'Open folder {path}',
  'search.running': 'Searching…',
  'search.done': (/** @type {{count: number}} */ { count }) => (count === 0 ? 'No matches.' : count === 1 ? '1 match.' : '{count} matches.'),
  'search.full': 'Only the first {count} matches are shown. Type more of the name, or search a smaller folder.',
  'search.paused': 'The results are incomplete: not all subfolders have been searched yet.',
  'search.failed': 'The search failed: {error}',
};
