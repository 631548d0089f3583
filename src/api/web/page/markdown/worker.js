/** The worker of `parse.js`. It responds to a text with its tree, or with null if the text exceeds a limit. */
import { treeOf } from './tree.js';

addEventListener('message', ({ data }) => {
  try {
    postMessage(treeOf(data));
  } catch {
    // One of the limits in `tree.js`, or a stack overflow in the parser.
    postMessage(null);
  }
});
postMessage('ready');
