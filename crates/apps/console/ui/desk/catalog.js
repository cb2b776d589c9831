// The lists from which the agent chooses: not-ready reasons, dispositions, canned replies and channel accounts.

import { connection } from "../lib/connection.js";
import { stripBidiControls } from "../lib/i18n.js";
import { signal } from "../lib/preact.js";
import { refreshAccounts } from "./channels.js";
import { t } from "./messages.js";

/** The default codes, which the desk translates. */
const DEFAULT_CODES = /** @type {const} */ ([
  "break",
  "lunch",
  "training",
  "meeting",
  "back-office",
  "resolved",
  "follow-up",
  "no-response",
  "duplicate",
  "spam",
]);

export const settings = signal(/** @type {desk.DeskSettings | undefined} */ (undefined));
export const cannedReplies = signal(/** @type {desk.CannedReply[]} */ ([]));

/** Loads the lists again. A failure keeps the old ones. */
export async function refreshCatalog() {
  await Promise.allSettled([
    connection.call("DeskService/GetDeskSettings", {}).then((response) => (settings.value = response.settings)),
    connection.call("DeskService/ListCannedReplies", {}).then((response) => (cannedReplies.value = response.replies)),
    refreshAccounts(),
  ]);
}

/** @param {desk.Choice} choice */
export function choiceLabel({ code, label }) {
  const known = DEFAULT_CODES.find((defaultCode) => defaultCode === code);
  return stripBidiControls(label || (known ? t(`code-${known}`) : code));
}

/** @param {api.AgentStatus | undefined} status */
export function statusLabel(status) {
  if (!status?.reason || status.ready) return t(status?.ready ? "ready" : "notReady");
  return choiceLabel(
    settings.value?.notReadyReasons.find(({ code }) => code === status.reason) ?? { code: status.reason, label: "" },
  );
}
