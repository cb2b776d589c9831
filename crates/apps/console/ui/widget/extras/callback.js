// The offer of a phone call or a reply by email, and its confirmation.

import { connection } from "../../lib/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { html, useEffect, useRef, useState } from "../../lib/preact.js";
import { icon } from "../parts.js";
import { CallbackForm } from "./callback-form.js";
import { t } from "./messages.js";
import { notices } from "./notices.js";
import { extraIcon } from "./parts.js";

/** @typedef {"phone" | "email"} Method */

const METHODS = /** @type {const} */ (["phone", "email"]);
const ICONS = /** @type {const} */ ({ phone: "phone", email: "mail" });
const REFRESH_MS = 30_000;

/** @param {{title: string, methods: Method[], isProminent: boolean, onChoose: (method: Method) => void}} props */
function Choices({ title, methods, isProminent, onChoose }) {
  /** @param {Method} method */
  const quiet = (method) => html`<button type="button" class="btn" onClick=${() => onChoose(method)}>
    ${extraIcon(ICONS[method])}${t(`${method}Title`)}
  </button>`;
  /** @param {Method} method */
  const prominent = (method) => html`<button type="button" class="row option" onClick=${() => onChoose(method)}>
    <span class="tile accent">${extraIcon(ICONS[method])}</span>
    <span class="grow"><b>${t(`${method}Title`)}</b> <span class="muted sm">${t(`${method}Detail`)}</span></span>${icon("chevron-right")}
  </button>`;
  return html`<div class=${isProminent ? "box lift choices" : "choices quiet"} role="group" aria-labelledby="choices">
    <h2 id="choices">${title}</h2>${methods.map(isProminent ? prominent : quiet)}
  </div>`;
}

/** @param {{callback: callbacks.Callback, onChange?: () => void}} props */
function Confirmation({ callback, onChange }) {
  return html`<div class="banner ok confirmation">
    ${icon("circle-check")}
    <div class="grow wrap">
      ${METHODS.map((method) => callback[method] && html`<p><strong>${t(`${method}Confirmed`, { address: callback[method] })}</strong></p>`)}
      <p>${t("placeKept")}</p>
    </div>
    ${onChange && html`<button type="button" class="btn small" onClick=${onChange}>${t("change")}</button>`}
  </div>`;
}

/**
 * `conversationId` is the waiting conversation, or empty if a request would open one. `isIdle` withdraws the offer,
 * but not a form that the customer has begun.
 * @param {{session: import("../session.js").Session, conversationId: string, isIdle?: boolean, onOpened?: () => void}} props
 */
export function Callback({ session, conversationId, isIdle, onOpened }) {
  const [step, setStep] = useState(/** @type {"" | "choose" | Method} */ (""));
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

  /** @param {typeof step} next */
  function go(next) {
    root.current?.focus();
    setStep(next);
  }
  function finish() {
    go("");
    query.reload();
    onOpened?.();
  }
  const offer = query.data;
  const methods = METHODS.filter((method) => offer?.[method]);
  const isAsking = step === "phone" || step === "email";
  if (!isAsking && methods.length === 0 && !offer?.callback) return null;
  const isChoosing = !isAsking && (step === "choose" || !offer?.callback);
  return html`<div ref=${root} class="stack callback" tabindex="-1">
    <div aria-live="polite">
      ${offer?.callback && html`<${Confirmation} callback=${offer.callback} onChange=${!step && methods[0] ? () => go("choose") : undefined} />`}
    </div>
    ${
      isChoosing &&
      html`<${Choices} title=${t(conversationId ? "notWaiting" : "reachYou")} methods=${methods}
        isProminent=${offer?.suggested || !conversationId} onChoose=${go} />`
    }
    ${
      isAsking &&
      html`<${CallbackForm} session=${session} conversationId=${conversationId} method=${step}
        onDone=${finish} onCancel=${() => go("")} />`
    }
  </div>`;
}
