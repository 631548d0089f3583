/** One call of the interface: a line, and behind it all that there is to know. */
import { say } from '../base/words.js';
import { Words } from '../parts/Form.js';
import { html, useEffect, useRef, useState } from '../base/preact.js';
import { Try } from './Try.js';
import { resolve, sketch } from './shapes.js';

export function Call({ description, call, named }) {
  const [open, setOpen] = useState(named);
  const place = useRef(null);
  useEffect(() => {
    if (named) place.current.scrollIntoView({ block: 'start' });
  }, [named]);
  const { method, path, summary } = call;
  return html`
    <details class="call" ref=${place} open=${open} onToggle=${(event) => setOpen(event.target.open)}>
      <summary><code class="method">${method}</code> <code>${path}</code> <span>${summary}</span></summary>
      ${open && html`<${About} description=${description} call=${call} />`}
    </details>
  `;
}

function About({ description, call }) {
  const { operationId, parameters, requestBody, responses, servers } = call;
  const kinds = Object.entries(requestBody?.content ?? {});
  const answers = Object.entries(responses).map(([status, answer]) => [status, resolve(description, answer)]);
  return html`
    <div class="call-about">
      ${call.description && html`<p><${Words} text=${call.description} /></p>`}
      <${Facts} label=${say('api.parameters')} rows=${parameters.map((one) => [`${one.name}${one.required ? '' : '?'}`, one.in, one.description])} />
      ${kinds.map(([kind, { schema }]) => html`<h3 key=${kind}>${say('api.body')} <small>${kind}</small></h3><${Shape} text=${sketch(description, schema)} />`)}
      <${Facts} label=${say('api.answers')} rows=${answers.map(([status, { description: text }]) => [status, null, text])} />
      ${answers.filter(([status, { content }]) => status < 300 && content?.['application/json']).map(([status, { content }]) => html`
        <${Shape} key=${status} text=${sketch(description, content['application/json'].schema)} />
      `)}
      ${servers ? html`<p class="nothing">${say('api.elsewhere')}</p>` : html`<${Try} call=${call} />`}
      <a class="mark" href="#/api/${operationId}">${say('api.link')}</a>
    </div>
  `;
}

const Shape = ({ text }) => html`<pre tabindex="0"><code>${text}</code></pre>`;

const Facts = ({ label, rows }) => rows.length > 0 && html`
  <h3>${label}</h3>
  <dl>${rows.map(([name, kind, text]) => html`<div key=${name + kind}><dt><code>${name}</code> <small>${kind}</small></dt><dd>${text && html`<${Words} text=${text} />`}</dd></div>`)}</dl>
`;
