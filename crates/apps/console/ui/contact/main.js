// The help center's contact form and list of requests. The server renders the rest of the page.
//
// Both are views of a widget session, so a request from here is a left message on the widget's channel account.

import { connection } from "../lib/api/connection.js";
import { startTranslation } from "../lib/i18n.js";
import { html, render, signal } from "../lib/preact.js";
import { load, save } from "../lib/storage.js";
import { account, options } from "../widget/host.js";
import { Problem, loadExtras, refreshWidget, widget } from "../widget/parts.js";
import { identify, isIdentityRefused, session } from "../widget/session.js";
import { Contact } from "./form.js";
import { t } from "./messages.js";
import { Requests } from "./requests.js";

const root = /** @type {HTMLElement} */ (document.getElementById("customer"));
const IDENTITY_KEY = `widget.${account}.identity`;
/** The JWT of a customer who has come from the company's site. It lasts for as long as the tab. */
const identity = signal(load(IDENTITY_KEY, "", "sessionStorage"));

/** Takes a JWT from the fragment, which browsers send to no server, and removes it from the address bar. */
function takeIdentity() {
  const jwt = new URLSearchParams(location.hash.slice(1)).get("identity");
  if (!jwt) return;
  history.replaceState(null, "", location.pathname);
  identity.value = jwt;
}

function Page() {
  const current = session.value;
  const signOut = html`<button type="button" class="btn small" onClick=${() => (identity.value = "")}>${t("signOut")}</button>`;
  if (isIdentityRefused.value) return html`<${Problem} text=${t("signInExpired")}>${signOut}<//>`;
  if (!current) return null;
  return html`<div class="stack" key=${current}>
    ${identity.value && html`<p class="row soft"><span class="grow wrap">${t("signedIn", { name: current.name || current.email })}</span>${signOut}</p>`}
    ${
      root.dataset.view === "contact"
        ? html`<${Contact} session=${current} isSignedIn=${!!identity.value} />`
        : html`<${Requests} session=${current} isSignedIn=${!!identity.value} />`
    }
  </div>`;
}

takeIdentity();
addEventListener("hashchange", takeIdentity);
const pageLanguage = document.documentElement.lang;
options.value = { language: pageLanguage };
await Promise.all([
  connection.start(),
  refreshWidget(),
  startTranslation(["widget", "customer"], () => [pageLanguage]),
]);
connection.prefer(widget.peek()?.site ?? "");
await loadExtras();
identity.subscribe((jwt) => {
  save(IDENTITY_KEY, jwt || undefined, "sessionStorage");
  void identify(jwt);
});
render(html`<${Page} />`, root);
