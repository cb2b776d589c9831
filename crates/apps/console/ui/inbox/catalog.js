// The lists from which the agent chooses: not-ready reasons, dispositions, canned replies, macros and their signature.

import { connection } from "../lib/connection.js";
import { stripBidiControls } from "../lib/i18n.js";
import { readable } from "../lib/names.js";
import { signal } from "../lib/preact.js";
import { LISTS } from "../lib/server.js";
import { t } from "./messages.js";

/** The default codes, which the console translates. */
const DEFAULT_CODES = [...LISTS["desk.DEFAULT_NOT_READY_REASONS"], ...LISTS["desk.DEFAULT_DISPOSITIONS"]];

export const settings = signal(/** @type {desk.DeskSettings | undefined} */ (undefined));
export const cannedReplies = signal(/** @type {desk.CannedReply[]} */ ([]));
export const macros = signal(/** @type {tickets.Macro[]} */ ([]));
/** The text with which the user's mails end, once it is loaded. */
export const signature = signal(/** @type {string | undefined} */ (undefined));

/** Loads the lists again. A failure keeps the old ones. @throws {import("../lib/connect.js").ApiError} */
export async function refreshLists() {
  await Promise.all([
    connection.call("DeskService/GetDeskSettings", {}).then((response) => (settings.value = response.settings)),
    connection.call("DeskService/ListCannedReplies", {}).then((response) => (cannedReplies.value = response.replies)),
    connection.call("RuleService/ListMacros", {}).then((response) => (macros.value = response.macros)),
    connection.call("TicketService/GetSignature", {}).then((response) => (signature.value = response.text)),
  ]);
}

/** @param {desk.Choice} choice */
export function choiceLabel({ code, label }) {
  const known = DEFAULT_CODES.find((defaultCode) => defaultCode === code);
  return stripBidiControls(label || (known ? t(`code-${known}`) : readable(code)));
}

/** @param {string} code */
export function dispositionName(code) {
  return choiceLabel(settings.value?.dispositions.find((choice) => choice.code === code) ?? { code, label: "" });
}

/** @param {api.AgentStatus | undefined} status */
export function statusLabel(status) {
  if (!status?.reason || status.ready) return t(status?.ready ? "ready" : "notReady");
  return choiceLabel(
    settings.value?.notReadyReasons.find(({ code }) => code === status.reason) ?? { code: status.reason, label: "" },
  );
}
