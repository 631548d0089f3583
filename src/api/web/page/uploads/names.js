/** `photo.jpg` → `photo (2).jpg` → `photo (3).jpg`. */
export function another(path) {
  const [, stem, count, ending] = path.match(/^(.*?[^/])(?: \((\d+)\))?(\.[^./]*)?$/s);
  return `${stem} (${count ? Number(count) + 1 : 2})${ending ?? ''}`;
}
