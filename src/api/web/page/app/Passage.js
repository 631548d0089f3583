/** One quiet line when the page goes on at another node, or waits for one. */
import { useStore } from '../base/store.js';
import { say } from '../base/words.js';
import { nameOfNode, passage } from '../calls/nodes.js';
import { html, useEffect, useState } from '../base/preact.js';

const SHOWN_MS = 12_000;
/** A call that only takes a moment longer is nobody's business. */
const PATIENCE_MS = 1_200;

export function Passage() {
  const now = useStore(passage);
  const [shown, setShown] = useState(null);
  useEffect(() => {
    if (!now) {
      setShown(null);
      return undefined;
    }
    const timer = setTimeout(() => setShown(now), now.settled ? 0 : PATIENCE_MS);
    const end = setTimeout(() => now.settled && setShown(null), SHOWN_MS);
    return () => {
      clearTimeout(timer);
      clearTimeout(end);
    };
  }, [now]);
  const from = shown && nameOfNode(shown.from);
  const text = !shown ? '' : shown.settled ? say('passage.done', { from, to: nameOfNode(shown.to) }) : say('passage.waits', { from });
  return html`<p class=${shown ? 'passage' : 'passage unseen'} role="status">${text}</p>`;
}
