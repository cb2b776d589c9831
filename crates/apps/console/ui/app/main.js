// The entry point of the staff console.

import "./preferences.js";

import { connection } from "../lib/connection.js";
import { html, render } from "../lib/preact.js";
import { principal, restoreSession } from "./session.js";
import { Shell } from "./shell.js";
import { SignInPage, isSignInLink } from "./sign-in.js";

function App() {
  return principal.value ? html`<${Shell} />` : html`<${SignInPage} />`;
}

await connection.start();
if (!isSignInLink()) restoreSession();
render(html`<${App} />`, document.body);
