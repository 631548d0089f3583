/** How this browser shows the page. */
import { kept, useStore } from '../base/store.js';
import { chosen, say } from '../base/words.js';
import { html } from '../base/preact.js';

/** `light`, `dark`, or nothing where the machine's own choice counts. */
const light = kept(localStorage, 'ringmaster.light', null);

const show = (value) => {
  if (value) document.documentElement.dataset.light = value;
  else delete document.documentElement.dataset.light;
};
show(light.get());
light.watch(show);

const Choice = ({ label, source, options }) => html`
  <label class="field">
    <span>${label}</span>
    <select value=${useStore(source) ?? ''} onChange=${(event) => source.set(event.target.value || null)}>
      ${options.map(([value, text]) => html`<option value=${value}>${text}</option>`)}
    </select>
  </label>
`;

export const Settings = () => html`
  <section class="group">
    <header><h2>${say('settings')}</h2></header>
    <div class="side-by-side">
      <${Choice} label=${say('settings.language')} source=${chosen} options=${[['', say('settings.browser')], ['en', 'English'], ['de', 'Deutsch']]} />
      <${Choice} label=${say('settings.light')} source=${light} options=${[['', say('settings.machine')], ['light', say('settings.bright')], ['dark', say('settings.dark')]]} />
    </div>
  </section>
`;
