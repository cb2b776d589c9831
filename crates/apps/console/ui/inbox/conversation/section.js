// A titled part of the details panel, which loads and fails on its own.

import { t as common } from "../../components/messages.js";
import { Loading, errorText } from "../../components/states.js";
import { createContext, html, useContext, useId } from "../../lib/preact.js";

/** @typedef {import("../../lib/preact.js").Children} Children */

/** The title of the group around a section, which the section does not repeat. */
export const OuterTitle = createContext("");

/** @param {{title: string, aside?: Children, children?: Children}} props */
export function Section({ title, aside, children }) {
  const id = useId();
  if (useContext(OuterTitle) === title)
    return html`<div class="part">${children}${aside && html`<div class="row">${aside}</div>`}</div>`;
  return html`<div class="part" role="group" aria-labelledby=${id}>
    <div class="row"><h2 id=${id} class="grow">${title}</h2>${aside}</div>
    ${children}
  </div>`;
}

/**
 * Like `whenLoaded`, with an error that is small enough for a section.
 * @template T @param {import("../../lib/hooks.js").Query<T>} query @param {(data: T) => Children} render
 */
export function sectionBody({ data, error, reload }, render) {
  if (data !== undefined) return render(data);
  if (!error) return html`<${Loading} lines=${2} />`;
  return html`<div class="row top">
    <p class="grow wrap sm toned bad">${errorText(error)}</p>
    <button type="button" class="btn small" onClick=${reload}>${common("retry")}</button>
  </div>`;
}
