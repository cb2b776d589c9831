// The signed-in staff user.
//
// Each tab keeps its own session, so that two tabs can belong to different users. A new tab starts with the
// browser's most recent one.

import { connection, newId } from "../lib/api/connection.js";
import { signal } from "../lib/preact.js";
import { LISTS } from "../lib/server.js";
import { load, save } from "../lib/storage.js";
import { liveOrigin } from "./live-origin.js";
import { leaveFor } from "./router.js";

/** @typedef {{token: string, principal?: api.Principal}} Session */

const NONE = /** @type {Session} */ ({ token: "" });
/** How long a sign-out may take before the page says that it is waiting. */
const SIGN_OUT_NOTICE_MS = 1_000;
const RANKS = /** @type {readonly string[]} */ (LISTS["auth.STAFF_ROLES"]);

/** The signed-in user, or undefined. */
export const principal = signal(/** @type {api.Principal | undefined} */ (undefined));
/** True while the user must sign in again. The screen stays as it is, and calls wait. */
export const expired = signal(false);
/** True while a sign-out waits for the cluster to revoke the token. */
export const signingOut = signal(false);
/** Work to do before the token is revoked, such as ending the agent's session. @type {Set<() => Promise<unknown>>} */
export const beforeSignOut = new Set();

/** Carries the token of a session that ends to the browser's other tabs. */
const signOuts = new BroadcastChannel("antiphon.sign-out");
/** @type {PromiseWithResolvers<boolean> | undefined} */
let renewal;

/** Returns the signed-in user. Screens are rendered only while there is one. */
export function me() {
  return /** @type {api.Principal} */ (principal.value);
}

/** Returns true if the user has this role or a higher one. @param {api.Role} role */
export function hasRole(role) {
  return RANKS.indexOf(principal.value?.role ?? "") >= RANKS.indexOf(role);
}

/** Stores a new session and uses it. @param {Session} session */
export function startSession(session) {
  save("session", session, "sessionStorage");
  save("session", session);
  const previous = principal.peek();
  if (previous && previous.name !== session.principal?.name) return leaveFor("/sign-in");
  connection.token = session.token;
  principal.value = session.principal;
  expired.value = false;
  renewal?.resolve(true);
  renewal = undefined;
}

/** Continues the stored session, if there is one, and refreshes the user's role in the background. */
export function restoreSession() {
  const session = load("session", load("session", NONE), "sessionStorage");
  if (!session.principal || Number(session.principal.expiresWallMs) < Date.now()) return;
  save("session", session, "sessionStorage");
  connection.token = session.token;
  principal.value = session.principal;
  connection.call("AuthService/GetIdentity", {}).then(
    (identity) => (principal.value = identity.principal),
    () => {},
  );
}

/** Revokes the token and returns to the sign-in page. */
export async function signOut() {
  connection.renewToken = async () => false;
  renewal?.resolve(false);
  await Promise.allSettled([...beforeSignOut].map((finish) => finish()));
  signOuts.postMessage(connection.token);

  // The browser forgets the token first, so that the next person cannot continue with it.
  if (load("session", NONE).principal?.name === principal.peek()?.name) save("session", undefined);
  forgetTabSession();

  // Only a lasting refusal, such as of a token that has already ended, stops the retries.
  const notice = setTimeout(() => (signingOut.value = true), SIGN_OUT_NOTICE_MS);
  const options = { patienceMs: Infinity, keepalive: true };
  await connection.call("AuthService/SignOut", { requestId: newId() }, options).catch(() => {});
  clearTimeout(notice);
  await leave();
}

/** Without a session of its own, this tab would continue with another tab's. */
function forgetTabSession() {
  save("session", NONE, "sessionStorage");
}

async function leave() {
  forgetTabSession();
  leaveFor(`${await liveOrigin()}/sign-in`);
}

signOuts.onmessage = ({ data }) => data === connection.token && leave();

connection.renewToken = () => {
  expired.value = true;
  renewal ??= Promise.withResolvers();
  return renewal.promise;
};

// Signing in again in one tab also renews the same user's other tabs.
addEventListener("storage", () => {
  const latest = load("session", NONE);
  if (expired.peek() && latest.token !== connection.token && latest.principal?.name === principal.peek()?.name)
    startSession(latest);
});
