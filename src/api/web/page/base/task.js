/** Something that takes a while, for a component that shows whether it is under way and what went wrong. */
import { useRef, useState } from './preact.js';

/** `[run, {busy, error}]`; `run` answers what the work came to, and nothing where it failed. */
export function useTask(work) {
  const [state, setState] = useState({ busy: false, error: null });
  const running = useRef(false);
  const run = async (...values) => {
    if (running.current) return undefined;
    running.current = true;
    setState({ busy: true, error: null });
    try {
      const done = await work(...values);
      setState({ busy: false, error: null });
      return done ?? true;
    } catch (error) {
      setState({ busy: false, error });
      return undefined;
    } finally {
      running.current = false;
    }
  };
  return [run, state];
}
