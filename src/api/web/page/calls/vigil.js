/**
 * Whether a node that is slow lives at all. One that was killed refuses the next connection, but one whose machine lost its
 * power or its network says nothing, and a call to it would only end by its deadline.
 */

/** A call that takes longer has somebody look after its node, again and again. */
const SLOW_MS = 2_500;
const ANSWER_MS = 2_500;

/** Calls `dead` once where the node is silent; returns what ends the watch. */
export function watchOver(url, dead) {
  let timer = null;
  let over = false;
  const look = async () => {
    try {
      await fetch(`${url}/healthz`, { signal: AbortSignal.timeout(ANSWER_MS), credentials: 'omit', cache: 'no-store' });
    } catch {
      if (!over) dead();
      return;
    }
    if (!over) timer = setTimeout(look, SLOW_MS);
  };
  timer = setTimeout(look, SLOW_MS);
  return () => {
    over = true;
    clearTimeout(timer);
  };
}
