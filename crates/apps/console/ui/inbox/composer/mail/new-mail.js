// The pane in which a mail with a subject of its own is written.

import { navigate } from "../../../app/router.js";
import { t as common } from "../../../components/messages.js";
import { html, useEffect } from "../../../lib/preact.js";
import { focusRequest } from "../../agent/actions.js";
import { t } from "../../messages.js";
import { NEW_MAIL, itemPath } from "../../paths.js";
import { forgetSaved, saved } from "../../thread/saved.js";
import { Composer } from "../index.js";
import { setRefusal, unsentIn } from "../sending/outbox.js";
import { useDraftSync } from "../draft/sync.js";

export function NewMail() {
  useDraftSync({ id: NEW_MAIL });
  useEffect(() => {
    const recipient = /** @type {HTMLElement | null} */ (document.querySelector(".new-mail .addresses input"));
    if (saved(NEW_MAIL, "envelope")?.to?.length) focusRequest.value = { id: NEW_MAIL };
    else recipient?.focus();
  }, []);
  function discard() {
    forgetSaved(NEW_MAIL);
    setRefusal(NEW_MAIL);
    navigate(itemPath());
  }
  const isSending = unsentIn(NEW_MAIL).some(({ isConfirmed }) => !isConfirmed);
  return html`<section class="thread new-mail" aria-label=${t("newMail")}>
    <div class="bar">
      <h2 class="grow">${t("newMail")}</h2>
      <p class="muted sm" role="status">${isSending && t("mailSending")}</p>
      <button type="button" class="btn" onClick=${discard}>${common("discard")}</button>
    </div>
    <${Composer} item=${{ id: NEW_MAIL }} medium="mail" canReply />
  </section>`;
}
