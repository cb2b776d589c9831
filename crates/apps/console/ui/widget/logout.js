// Ends the tokens of the people who chatted before the page's latest logout, and deletes what is stored about them.
//
// Invariant: a token stays in the list of pending ones until the cluster has answered, so a later page repeats the call.

import { connection } from "../lib/api/connection.js";
import { load, save, storedKeys } from "../lib/storage.js";

const PENDING_KEY = "widget.@pendingLogouts";
const PENDING_MAX = 20;

/** @returns {string[]} */
const pending = () => load(PENDING_KEY, []);

/** Returns what ends the sessions among stored entries. @param {[string, any][]} entries @returns {string[]} */
function tokensIn(entries) {
  const sessions = entries.filter(([key]) => key.endsWith(".token")).map(([, value]) => value);
  // A logout token reads nothing. A session from before there were such tokens has only its own.
  return sessions.map((session) => session?.logoutToken || session?.token).filter(Boolean);
}

const storedTokens = () => tokensIn(storedKeys("widget.").map((key) => [key, load(key, null)]));

/** The request outlasts the frame. @param {string} token */
const revoke = (token) =>
  connection.call("AuthService/RevokeVisitorToken", { token }, { anonymous: true, keepalive: true });

/** Sends the logout before it returns, because the page may be about to leave. The next frame makes sure of it. */
export function revokeNow() {
  for (const token of [...storedTokens(), connection.token]) if (token) revoke(token).catch(() => {});
}

/** Ends the sessions in entries that another site's frame has stored. @param {Record<string, unknown>} entries */
export function revokeCopied(entries) {
  revokeDurably(tokensIn(Object.entries(entries)));
}

/** @param {string[]} tokens */
function revokeDurably(tokens) {
  const known = pending();
  const added = tokens.filter((token) => !known.includes(token));
  if (added.length > 0) save(PENDING_KEY, [...known, ...added].slice(-PENDING_MAX));
  for (const token of added) void deliver(token);
}

/** @param {string} token */
async function deliver(token) {
  const failure = await revoke(token).catch((error) => error.reason !== "FIELD_INVALID" && error);
  if (failure instanceof Error) return;
  const rest = pending().filter((other) => other !== token);
  save(PENDING_KEY, rest.length > 0 ? rest : undefined);
}

/** @param {string} markKey Where the time of the last deletion is kept. @param {number} logoutMs */
export function forgetBefore(markKey, logoutMs) {
  for (const token of pending()) void deliver(token);
  if (load(markKey, 0) < logoutMs) revokeDurably(storedTokens());

  // Each tab has its own session storage, and so deletes it at another time.
  for (const area of /** @type {const} */ (["localStorage", "sessionStorage"])) {
    if (load(markKey, 0, area) >= logoutMs) continue;
    for (const key of storedKeys("widget.", area)) if (key !== PENDING_KEY) save(key, undefined, area);
    save(markKey, logoutMs, area);
  }
}
