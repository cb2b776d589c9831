// The offer of a phone call, and its confirmation.

import { connection } from "../../../lib/api/connection.js";
import { useQuery } from "../../../lib/hooks.js";
import { html, useEffect, useRef, useState } from "../../../lib/preact.js";
import { icon } from "../../parts.js";
import { CallbackForm } from "./callback-form.js";
import { t } from "../messages.js";
import { notices } from "../notices.js";
import { extraIcon } from "../parts.js";

const REFRESH_MS = 30_000;

/** @param {{title: string, isProminent: boolean, onChoose: () => void}} props */
function Offer({ title, isProminent, onChoose }) {
  const button = isProminent
    ? html`<button type="button" class="row option" onClick=${onChoose}>
      <span class="tile accent">${extraIcon("phone")}</span>
      <span class="grow"><b>${t("phoneTitle")}</b> <span class="muted sm">${t("phoneDetail")}</span></span>${icon("chevron-right")}
    </button>`
    : html`<button type="button" class="btn" onClick=${onChoose}>${extraIcon("phone")}${t("phoneTitle")}</button>`;
  return html`<div class=${isProminent ? "box lift choices" : "choices quiet"} role="group" aria-labelledby="choices">
    <h2 id="choices">${title}</h2>${button}
  </div>`;
}

/** @param {{callback: callbacks.Callback, onChange?: () => void}} props */
function Confirmation({ callback, onChange }) {
  return html`<div class="banner ok confirmation">
    ${icon("circle-check")}
    <div class="grow wrap">
      <p><strong>${t("phoneConfirmed", { address: callback.phone })}</strong></p>
      <p>${t("placeKept")}</p>
    </div>
    ${onChange && html`<button type="button" class="btn small" onClick=${onChange}>${t("change")}</button>`}
  </div>`;
}

/**
 * `conversationId` is the waiting conversation, or empty if a request would open one. `isIdle` withdraws the offer,
 * but not a form that the customer has begun.
 * @param {{session: import("../../session.js").Session, conversationId: string, isIdle?: boolean, onOpened?: () => void}} props
 */
export function Callback({ session, conversationId, isIdle, onOpened }) {
  const [isAsking, setAsking] = useState(false);
  const root = useRef(/** @type {HTMLElement | null} */ (null));
  const query = useQuery(
    async (signal) => {
      if (isIdle) return undefined;
      await session.authorize();
      return connection.call("CallbackService/GetCallbackOffer", { conversationId }, { signal });
    },
    [conversationId, isIdle],
    REFRESH_MS,
  );
  const causes = [
    session.conversation.summary.value?.callbackOffered,
    notices.value.some((notice) => notice.offerCallback),
  ];
  useEffect(query.reload, causes);

  /** @param {boolean} next */
  function go(next) {
    root.current?.focus();
    setAsking(next);
  }
  function finish() {
    go(false);
    query.reload();
    onOpened?.();
  }
  const offer = query.data;
  if (!isAsking && !offer?.phone && !offer?.callback) return null;
  return html`<div ref=${root} class="stack callback" tabindex="-1">
    <div aria-live="polite">
      ${offer?.callback && html`<${Confirmation} callback=${offer.callback} onChange=${!isAsking && offer.phone ? () => go(true) : undefined} />`}
    </div>
    ${
      isAsking
        ? html`<${CallbackForm} session=${session} conversationId=${conversationId} onDone=${finish} onCancel=${() => go(false)} />`
        : !offer?.callback &&
          html`<${Offer} title=${t(conversationId ? "notWaiting" : "reachYou")} isProminent=${offer?.suggested || !conversationId}
            onChoose=${() => go(true)} />`
    }
  </div>`;
}
