// A section of the details that is folded until the user opens it. The choice holds for every ticket.

import { icon } from "../../components/icon.js";
import { OuterTitle } from "../conversation/section.js";
import { h, html, useId, useState } from "../../lib/preact.js";
import { storedSignal } from "../../lib/storage.js";

/** @typedef {import("../../lib/preact.js").Children} Children */

/** Whether each section is open, by its ID. */
const choices = storedSignal("inbox.openSections", /** @type {Record<string, boolean>} */ ({}));

/**
 * `children` exist only while it is open, so a folded section loads nothing. `summary` stands for them until then. A
 * section that `isUrgent` opens whatever the user has chosen on other tickets.
 * @param {{id: string, title: string, summary?: Children, isUrgent?: boolean, isOpenByDefault?: boolean, children?: Children}} props
 */
export function Fold({ id, title, summary, isUrgent, isOpenByDefault = false, children }) {
  const titleId = useId();
  const [isDismissed, setDismissed] = useState(false);
  const isOpen = (isUrgent && !isDismissed) || (choices.value[id] ?? isOpenByDefault);
  function toggle() {
    setDismissed(!!isUrgent && isOpen);
    choices.value = { ...choices.value, [id]: !isOpen };
  }
  return html`<div class="folding" role="group" aria-labelledby=${titleId}>
    <h2><button type="button" aria-expanded=${isOpen} onClick=${toggle}>
      ${icon(isOpen ? "chevron-down" : "chevron-right", "s")}<span id=${titleId} class="clip">${title}</span>
      ${!isOpen && !!summary && html` <span class="summary clip muted sm">${summary}</span>`}
    </button></h2>
    ${isOpen && h(OuterTitle.Provider, { value: title }, children)}
  </div>`;
}
