/** What is asked for again and again while somebody looks. */
import { useEffect, useRef, useState } from './preact.js';

/** Calls `ask` now, every `every` milliseconds, and when the page is looked at again. */
export function usePoll(ask, every, about = []) {
  useEffect(() => {
    let [timer, over] = [null, false];
    const stop = new AbortController();
    const round = async () => {
      clearTimeout(timer);
      if (!document.hidden) await ask(stop.signal).catch(() => {});
      if (!over) timer = setTimeout(round, every);
    };
    const seen = () => !document.hidden && round();
    document.addEventListener('visibilitychange', seen);
    round();
    return () => {
      over = true;
      stop.abort(new Error('not looked at any more'));
      clearTimeout(timer);
      document.removeEventListener('visibilitychange', seen);
    };
  }, about);
}

/** `{value, error, again}` of what is asked for whenever `about` changes. The last value stays while the next one comes. */
export function useAnswer(ask, about = []) {
  const [state, setState] = useState({ value: null, error: null });
  const [count, setCount] = useState(0);
  const last = useRef(0);
  useEffect(() => {
    const stop = new AbortController();
    const turn = (last.current += 1);
    const ours = () => turn === last.current && !stop.signal.aborted;
    ask(stop.signal).then(
      (value) => ours() && setState({ value, error: null }),
      (error) => ours() && setState((known) => ({ ...known, error })),
    );
    return () => stop.abort(new Error('something else is asked for'));
  }, [...about, count]);
  return { ...state, again: () => setCount((known) => known + 1) };
}
