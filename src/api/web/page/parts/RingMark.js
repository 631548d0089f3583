/** The ring in the corner: one arc for each file server, in the colour of its state. It is the mark of the program, and true. */
import { html } from '../base/preact.js';

const TURN = 2 * Math.PI;

export function arc(from, to, radius, middle = 0) {
  const point = (angle) => `${(middle + radius * Math.sin(angle)).toFixed(2)} ${(middle - radius * Math.cos(angle)).toFixed(2)}`;
  return `M${point(from)}A${radius} ${radius} 0 ${to - from > Math.PI ? 1 : 0} 1 ${point(to)}`;
}

export function RingMark({ states = [], size = 30, label }) {
  const parts = states.length > 0 ? states : ['', '', '', ''];
  const step = TURN / parts.length;
  // The round ends reach into it.
  const gap = Math.min(0.52, step * 0.45);
  return html`
    <svg class="ring-mark" viewBox="-14 -14 28 28" width=${size} height=${size} role=${label ? 'img' : null} aria-label=${label} aria-hidden=${label ? null : 'true'}>
      ${parts.map((state, at) => html`<path key=${at} class=${state} d=${arc(at * step + gap / 2, (at + 1) * step - gap / 2, 10.5)} />`)}
      <circle r="2.6" />
    </svg>
  `;
}
