// The entry point of the staff console.

import { loadRichText } from "../components/text/text.js";
import { keepRequestIds } from "../lib/api/attempts.js";
import { connection } from "../lib/api/connection.js";
import { startTranslation } from "../lib/i18n.js";
import { html, render } from "../lib/preact.js";
import { isAccountLink } from "./account-links.js";
import { startChanges } from "./changes.js";
import { preferredLanguages } from "./preferences.js";
import { route } from "./router.js";
import { SCREENS } from "./screens.js";
import { hasRole, principal, restoreSession, signingOut } from "./session.js";
import { Shell } from "./shell.js";
import { SignInPage, SigningOutPage, isSignInLink } from "./sign-in.js";

function App() {
  if (signingOut.value) return html`<${SigningOutPage} />`;
  return principal.value ? html`<${Shell} />` : html`<${SignInPage} />`;
}

keepRequestIds();
connection.heartbeatMethod = "AgentService/Heartbeat";
if (!isSignInLink() && !isAccountLink()) restoreSession();
// The screen's first reads wait for this stream.
if (principal.value) startChanges();
// The screen's modules load while the connection starts. `loadScreens` reports a failure.
SCREENS.find(({ name, role }) => name === route.value.segments[0] && hasRole(role))
  ?.load()
  .catch(() => {});
await Promise.all([
  connection.start(),
  loadRichText(),
  startTranslation(["staff", "components", "customer"], preferredLanguages),
]);
render(html`<${App} />`, document.body);
