/** State that several components show: one value, and who wants to know of another one. */
import { useEffect, useState } from './preact.js';

export function store(value) {
  const watchers = new Set();
  return {
    get: () => value,
    /** Takes the next value, or what makes it from the present one. */
    set(next) {
      const made = typeof next === 'function' ? next(value) : next;
      if (Object.is(made, value)) return;
      value = made;
      for (const watcher of [...watchers]) watcher(value);
    },
    /** Calls `watcher` with each next value; returns what ends that. */
    watch(watcher) {
      watchers.add(watcher);
      return () => watchers.delete(watcher);
    },
  };
}

/** The value of a store, or what `pick` takes from it: drawn anew when that changes. */
export function useStore(source, pick = (value) => value) {
  const picked = pick(source.get());
  const [, draw] = useState(0);
  useEffect(() => {
    let last = pick(source.get());
    // It may have changed between the drawing and now.
    if (!Object.is(last, picked)) draw((count) => count + 1);
    return source.watch((value) => {
      const next = pick(value);
      if (Object.is(next, last)) return;
      last = next;
      draw((count) => count + 1);
    });
  }, [source]);
  return picked;
}

/** A store whose value outlives a reload, in `place`: `sessionStorage` or `localStorage`. */
export function kept(place, key, fallback) {
  let value = fallback;
  try {
    value = JSON.parse(place.getItem(key)) ?? fallback;
  } catch {
    // Nothing that this program wrote.
  }
  const source = store(value);
  source.watch((next) => {
    try {
      if (next == null) place.removeItem(key);
      else place.setItem(key, JSON.stringify(next));
    } catch {
      // Full, or forbidden: then it lasts as long as the page.
    }
  });
  return source;
}
