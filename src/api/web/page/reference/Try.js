/** Makes one call as it is filled in, once, and shows what came of it. */
import { useTask } from '../base/task.js';
import { say } from '../base/words.js';
import { bearer, query, unreachable } from '../calls/call.js';
import { nodes } from '../calls/nodes.js';
import { Failure, Field } from '../parts/Form.js';
import { html, useState } from '../base/preact.js';

/** Of a longer answer this much is shown. */
const SHOWN = 64 * 1024;
/** What a browser sends by itself, and lets no page say. */
const ITS_OWN = ['expect', 'content-length'];

const isJson = ({ requestBody }) => 'application/json' in (requestBody?.content ?? {});

async function send({ method, path, parameters, requestBody }, form) {
  const given = new FormData(form);
  const value = ({ name }) => given.get(name) || null;
  const of = (place) => parameters.filter((one) => one.in === place && value(one));
  const where = of('path').reduce((text, one) => text.replace(`{${one.name}}`, encodeURIComponent(value(one))), path);
  const headers = Object.fromEntries(of('header').map((one) => [one.name, value(one)]));
  if (bearer.get()) headers.Authorization = `Bearer ${bearer.get()}`;
  if (isJson({ requestBody })) headers['Content-Type'] = 'application/json';
  const url = nodes.get().at + where + query(Object.fromEntries(of('query').map((one) => [one.name, value(one)])));
  const begun = performance.now();
  const answer = await fetch(url, { method, headers, body: requestBody ? given.get('body') : undefined, credentials: 'omit', cache: 'no-store' }).catch(() => {
    throw unreachable();
  });
  const bytes = await answer.arrayBuffer();
  const text = new TextDecoder().decode(bytes.slice(0, SHOWN));
  return { answer, ms: Math.round(performance.now() - begun), text: readable(text) + (bytes.byteLength > SHOWN ? '\n…' : '') };
}

function readable(text) {
  try {
    return JSON.stringify(JSON.parse(text), null, 2);
  } catch {
    return text;
  }
}

export function Try({ call }) {
  const [run, { busy, error }] = useTask((form) => send(call, form));
  const [came, setCame] = useState(null);
  const example = call.requestBody?.content['application/json']?.example;
  const submit = async (event) => {
    event.preventDefault();
    const answer = await run(event.target);
    if (answer) setCame(answer);
  };
  return html`
    <form class="try" onSubmit=${submit} aria-busy=${busy}>
      <div class="side-by-side">
        ${call.parameters.filter(({ name }) => !ITS_OWN.includes(name.toLowerCase())).map(({ name, required }) => html`<${Field} key=${name} name=${name} label=${name} required=${required} />`)}
      </div>
      ${call.requestBody && (isJson(call)
        ? html`<label class="field"><span>${say('api.body')}</span><textarea name="body" rows="6" spellcheck="false">${example ? JSON.stringify(example, null, 2) : '{}'}</textarea></label>`
        : html`<${Field} name="body" type="file" label=${say('api.body')} />`)}
      <footer><button class="quiet" disabled=${busy}>${say('api.try')}</button></footer>
      <${Failure} error=${error} />
      ${came && html`
        <p role="status"><strong>${came.answer.status}</strong> <small>${came.ms} ms</small></p>
        <pre tabindex="0"><code>${came.text}</code></pre>
      `}
    </form>
  `;
}
