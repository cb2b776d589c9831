// The page that a resume link opens: the widget's chat for one conversation, or the reason why the link does not work.

import { toApiError } from "../lib/api/connect.js";
import { connection } from "../lib/api/connection.js";
import { startTranslation } from "../lib/i18n.js";
import { effect, html, render, signal } from "../lib/preact.js";
import { Chat } from "../widget/chat.js";
import { startResumedSession } from "../widget/extras/offers/resumed.js";
import { t as widgetText } from "../widget/messages.js";
import { applyAppearance, hostLanguages, icon, loadExtras, widget } from "../widget/parts.js";
import { isIdentityRefused, session } from "../widget/session.js";
import { redeem } from "./link.js";
import { t } from "./messages.js";

/** @typedef {"used" | "expired" | "gone" | "missing" | "failed"} Obstacle */

/** @type {Record<string, Obstacle>} */
const OBSTACLES = {
  UNAUTHENTICATED: "used",
  FIELD_INVALID: "used",
  TOKEN_EXPIRED: "expired",
  CONVERSATION_NOT_FOUND: "gone",
  CONVERSATION_LOST: "gone",
};
const obstacle = signal(/** @type {Obstacle | undefined} */ (undefined));

/** Without a widget to take it from, the page has the default appearance. @param {string} account */
async function loadAppearance(account) {
  if (!account) return;
  widget.value = await connection
    .call("WidgetService/GetWidget", { account }, { anonymous: true, patienceMs: 0 })
    .catch(() => undefined);
}

async function open() {
  obstacle.value = undefined;
  try {
    const access = await redeem();
    if (!access) {
      obstacle.value = "missing";
      return;
    }
    await loadAppearance(access.widgetAccount);
    startResumedSession(access);
  } catch (error) {
    obstacle.value = OBSTACLES[toApiError(error).reason] ?? "failed";
  }
}

/** @param {{reason: Obstacle}} props */
function Explanation({ reason }) {
  return html`<div class="empty" role="alert">
    <span class="tile warn">${icon(reason === "expired" ? "clock" : reason === "failed" ? "wifi-off" : "circle-alert")}</span>
    <h1>${t(reason)}</h1>
    <p>${t(`${reason}Text`)}</p>
    ${reason === "failed" && html`<button type="button" class="btn big primary" onClick=${open}>${t("retry")}</button>`}
  </div>`;
}

function Content() {
  const current = session.value;
  const reason =
    obstacle.value ??
    (isIdentityRefused.value ? "expired" : current && !current.conversation.id.value ? "gone" : undefined);
  if (reason) return html`<${Explanation} reason=${reason} />`;
  return current
    ? html`<${Chat} session=${current} />`
    : html`<div class="empty" role="status"><h1>${t("opening")}</h1></div>`;
}

function Page() {
  return html`<main class="widget full resume">
    <div class="panel"><${Content} /><p class="credit">${widgetText("poweredBy")}</p></div>
  </main>`;
}

// Another link that is opened in this tab differs only in its fragment, and so does not load the page.
addEventListener("hashchange", () => location.reload());
await startTranslation(["widget", "customer"], hostLanguages);
effect(applyAppearance);
// Nothing can renew the token from a link.
effect(() => void (isIdentityRefused.value && session.peek()?.stop()));
effect(() => {
  document.title = t("title");
});
render(html`<${Page} />`, document.body);
void connection.start();
await Promise.all([open(), loadExtras()]);
