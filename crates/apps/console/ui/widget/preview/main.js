// The widget's first view with the unsaved settings that the console posts to it. It calls no API and stores nothing.

import { startTranslation } from "../../lib/i18n.js";
import { effect, html, render } from "../../lib/preact.js";
import { Home } from "../home.js";
import { options } from "../host.js";
import { t } from "../messages.js";
import { applyAppearance, hostLanguages, icon, preChat, widget } from "../parts.js";
import * as fields from "../pre-chat/fields.js";
import { Session } from "../session.js";

const session = new Session(undefined, "widget.preview");

function Preview() {
  if (!widget.value) return null;
  const side = widget.value.appearance?.position === "WIDGET_POSITION_LEFT" ? "left" : "";
  return html`<main class="widget ${side}" aria-label=${t("chat")}>
    <div class="panel"><${Home} session=${session} onStart=${() => {}} /><p class="credit">${t("poweredBy")}</p></div>
    <span class="launcher">${icon("chevron-down")}</span>
  </main>`;
}

// Only the cluster's own pages may frame this one. After a failover, the parent has another origin.
addEventListener("message", ({ source, data }) => {
  if (source !== parent || data?.type !== "preview") return;
  options.value = { language: data.language, theme: data.theme };
  widget.value = /** @type {widget.GetWidgetResponse} */ ({
    appearance: data.appearance,
    availability: "AVAILABILITY_ONLINE",
  });
});
addEventListener(
  "submit",
  (event) => {
    event.preventDefault();
    event.stopPropagation();
  },
  { capture: true },
);
preChat.value = fields;
await startTranslation(["widget"], hostLanguages);
effect(applyAppearance);
render(html`<${Preview} />`, document.body);
parent.postMessage({ type: "preview" }, "*");
