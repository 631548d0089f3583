/** The beginning: everything that the page needs is loaded by now, and stays when the node that served it does not. */
import { html, render } from '../base/preact.js';
import { App } from './App.js';

render(html`<${App} />`, document.getElementById('page'));
