/** Reads the description of the interface: what it refers to, and values in the form of an example. */

/** A value, with what it refers to in its place. What stands beside a reference counts more. */
export function resolve(description, value) {
  if (!value?.$ref) return value;
  const { $ref: reference, ...own } = value;
  const found = reference.slice(2).split('/').reduce((part, name) => part[name], description);
  return { ...resolve(description, found), ...own };
}

/** Shapes that have themselves within are shown this deep. */
const DEEPEST = 5;

/** A shape as JSON would have it, with the kind of each value, and `?` behind the name of what may be missing. */
export function sketch(description, shape, depth = 0) {
  const { type, properties, required = [], items, oneOf, enum: words, const: word } = resolve(description, shape) ?? {};
  const [edge, inner] = ['  '.repeat(depth), '  '.repeat(depth + 1)];
  if (depth > DEEPEST) return '…';
  if (oneOf) return oneOf.map((one) => sketch(description, one, depth)).join(`\n${edge}or `);
  if (word !== undefined) return JSON.stringify(word);
  if (words) return words.map((one) => JSON.stringify(one)).join(' | ');
  if (items) return `[${sketch(description, items, depth)}, …]`;
  if (!properties) return [type ?? 'any'].flat().join(' | ');
  const lines = Object.entries(properties).map(([name, of]) => `${inner}"${name}"${required.includes(name) ? '' : '?'}: ${sketch(description, of, depth + 1)}`);
  return `{\n${lines.join('\n')}\n${edge}}`;
}

/** All calls, in the order of the groups, each with a name by which it can be linked to. */
export function callsOf(description) {
  const all = Object.entries(description.paths).flatMap(([path, { parameters = [], ...methods }]) =>
    Object.entries(methods)
      .filter(([, { operationId }]) => operationId)
      .map(([method, call]) => ({ ...call, path, method: method.toUpperCase(), parameters: [...parameters, ...(call.parameters ?? [])].map((one) => resolve(description, one)) })),
  );
  return description.tags.map(({ name }) => [name, all.filter(({ tags }) => tags.includes(name))]).filter(([, calls]) => calls.length > 0);
}
