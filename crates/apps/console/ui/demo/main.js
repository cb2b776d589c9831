// The demo page of `antiphon dev`: a guide next to a sample company's page, which embeds the widget.

import { preferences, preferredLanguages } from "../app/preferences.js";
import { connection } from "../lib/api/connection.js";
import { language, startTranslation } from "../lib/i18n.js";
import { effect, html, render } from "../lib/preact.js";
import { Company } from "./company.js";
import { Guide } from "./guide.js";

await startTranslation(["demo", "components"], preferredLanguages);
const embedCode = /** @type {HTMLElement} */ (document.querySelector("script[data-account]"));
effect(() => void Object.assign(embedCode.dataset, { language: language.value, theme: preferences.theme.value }));

// The admin token that `antiphon dev` accepts.
connection.token = "dev";
await connection.start();
const hasChat = await connection
  .call("WidgetService/GetWidget", { account: embedCode.dataset.account }, { anonymous: true })
  .then(
    () => true,
    (error) => error.reason !== "ACCOUNT_NOT_FOUND",
  );
const root = /** @type {HTMLElement} */ (document.getElementById("demo"));
render(html`<${Guide} hasChat=${hasChat} /><${Company} hasChat=${hasChat} />`, root);
