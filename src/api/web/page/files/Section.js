import { html } from '../base/preact.js';

/** A part of the details, with what can be done about it beside its name. */
export const Section = ({ title, action, children }) => html`
  <section>
    <header><h3>${title}</h3>${action}</header>
    ${children}
  </section>
`;
