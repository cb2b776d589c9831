// The page that confirms a visitor's email address. The token is in the fragment, which browsers send to no server.
//
// Invariant: only the button confirms, because mail scanners open links.

import { connection } from "../lib/api/connection.js";
import { useAction } from "../lib/hooks.js";
import { startTranslation } from "../lib/i18n.js";
import { effect, html, render, useState } from "../lib/preact.js";
import { t as widgetText } from "../widget/messages.js";
import { Problem, applyAppearance, hostLanguages, icon } from "../widget/parts.js";
import { t } from "./messages.js";

const token = location.hash.slice(1);
const LOOKS = /** @type {const} */ ({
  ask: ["accent", "shield-check"],
  done: ["ok", "circle-check"],
  invalid: ["warn", "circle-alert"],
});

function Page() {
  const action = useAction();
  const [isDone, setDone] = useState(false);
  const isInvalid = !token || /UNAUTHENTICATED|TOKEN_EXPIRED|FIELD_INVALID/.test(action.error?.reason ?? "");
  const step = isDone ? "done" : isInvalid ? "invalid" : "ask";
  const confirm = () =>
    action.run(() => connection.call("TicketService/ConfirmEmail", { token }, { anonymous: true })).then(setDone);
  return html`<main class="widget full resume">
    <div class="panel">
      <div class="empty" aria-live="polite">
        <span class="tile ${LOOKS[step][0]}">${icon(LOOKS[step][1])}</span>
        <h1>${t(step)}</h1>
        <p>${t(`${step}Text`)}</p>
        ${step === "ask" && action.error && html`<${Problem} text=${t("failed")} />`}
        ${step === "ask" && html`<button type="button" class="btn big primary" aria-busy=${action.busy} onClick=${confirm}>${t("confirm")}</button>`}
      </div>
      <p class="credit">${widgetText("poweredBy")}</p>
    </div>
  </main>`;
}

// Another link that is opened in this tab differs only in its fragment, and so does not load the page.
addEventListener("hashchange", () => location.reload());
applyAppearance();
await startTranslation(["widget", "customer"], hostLanguages);
effect(() => {
  document.title = t("ask");
});
render(html`<${Page} />`, document.body);
void connection.start();
