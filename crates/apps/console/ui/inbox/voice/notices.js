// The bars before and after a call: an offer outside the inbox, and the result of a call that failed.

import { useShortcuts } from "../../app/shortcuts.js";
import { icon } from "../../components/icon.js";
import { plain } from "../../components/text/text.js";
import { toastError } from "../../components/toast.js";
import { useAction } from "../../lib/hooks.js";
import { ariaKeys } from "../../lib/keys.js";
import { queueName } from "../../lib/names.js";
import { html } from "../../lib/preact.js";
import { decline } from "../agent/actions.js";
import { offerTitle } from "../agent/work.js";
import { t as inbox } from "../messages.js";
import { answer, callAgain, canDial } from "./actions.js";
import { phoneOfferKind } from "./labels.js";
import { t } from "./messages.js";
import { failureOf } from "./model.js";
import { failedCall } from "./store.js";

/** @param {{offer: api.Offer}} props */
export function IncomingCall({ offer }) {
  const action = useAction();
  const run = (/** @type {(offer: api.Offer) => Promise<unknown>} */ how) => () =>
    action.run(() => how(offer).catch(toastError));
  useShortcuts({ accept: run(answer) });
  const { conversation } = offer;
  return html`<section class="callbar" data-theme="dark" aria-label=${t("incoming")}>
    <span class="tile ok ringing">${icon("phone-incoming")}</span>
    <div class="grow" role="alert">
      <p class="clip"><b>${offerTitle(conversation)}</b></p>
      <p class="clip soft sm">${queueName(conversation?.queue)}</p>
    </div>
    <button type="button" class="btn primary" aria-busy=${action.busy} aria-keyshortcuts=${ariaKeys("accept")} onClick=${run(answer)}>
      ${icon("phone")}${phoneOfferKind(conversation) === "callback" ? inbox("accept") : t("answer")}
    </button>
    <button type="button" class="btn" onClick=${run(decline)}>${inbox("decline")}</button>
  </section>`;
}

/** @param {{call: voice.Call}} props */
export function CallResult({ call }) {
  const action = useAction();
  const failure = failureOf(call.outcome);
  const mayRetry = call.number && canDial() && failure !== "CALL_OUTCOME_INVALID_NUMBER";
  return html`<section class="banner warn call-result" aria-label=${t("result")}>
    ${icon("phone-off")}
    <p class="grow wrap" role="alert"><strong>${failure && t(failure)}</strong> <span class="num">${plain(call.number)}</span></p>
    ${
      mayRetry &&
      html`<button type="button" class="btn small" aria-busy=${action.busy} onClick=${() => action.run(() => callAgain(call).catch(toastError))}>
        ${icon("phone-outgoing")}${t("callBack")}
      </button>`
    }
    <button type="button" class="btn small" onClick=${() => (failedCall.value = undefined)}>${t("dismiss")}</button>
  </section>`;
}
