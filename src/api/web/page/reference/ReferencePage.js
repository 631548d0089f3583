/** What programs can ask of a node, call by call, and a place to try it: `/openapi.json`, for people. */
import { useAnswer } from '../base/poll.js';
import { route } from '../base/route.js';
import { useStore } from '../base/store.js';
import { say } from '../base/words.js';
import { get } from '../calls/call.js';
import { Failure } from '../parts/Form.js';
import { Icon } from '../parts/Icon.js';
import { html, useState } from '../base/preact.js';
import { Call } from './Call.js';
import { callsOf } from './shapes.js';

export function ReferencePage() {
  const { rest } = useStore(route);
  const [found, setFound] = useState('');
  const { value, error } = useAnswer((signal) => get('/openapi.json', {}, { signal, stranger: true }), []);
  const isFound = ({ method, path, summary }) => `${method} ${path} ${summary}`.toLowerCase().includes(found.toLowerCase());
  const groups = value ? callsOf(value).map(([name, calls]) => [name, calls.filter(isFound)]) : [];
  return html`
    <section class="place reference" aria-busy=${!value && !error}>
      <h1 class="title">${say('api')}</h1>
      <p class="about">${say('api.about')} <a href="/openapi.json" download>openapi.json</a></p>
      <label class="find">
        <${Icon} name="find" />
        <input type="search" value=${found} placeholder=${say('api.find')} aria-label=${say('api.find')} onInput=${(event) => setFound(event.target.value)} />
      </label>
      <${Failure} error=${error} />
      ${groups.filter(([, calls]) => calls.length > 0).map(([name, calls]) => html`
        <section class="group" key=${name}>
          <header><h2>${name}</h2></header>
          ${calls.map((call) => html`<${Call} key=${call.operationId} description=${value} call=${call} named=${rest[0] === call.operationId} />`)}
        </section>
      `)}
      ${value && groups.every(([, calls]) => calls.length === 0) && html`<p class="nothing">${say('files.notFound', { found })}</p>`}
    </section>
  `;
}
