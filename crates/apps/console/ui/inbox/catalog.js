// The lists from which the agent chooses: not-ready reasons, dispositions, canned replies, macros and signatures.

import { connection } from "../lib/api/connection.js";
import { stripBidiControls } from "../lib/i18n.js";
import { readable } from "../lib/names.js";
import { signal } from "../lib/preact.js";
import { LISTS } from "../lib/server.js";
import { t } from "./messages.js";
import { catalog } from "./ticket/data.js";

/** The default codes, which the console translates. */
const DEFAULT_CODES = [...LISTS["desk.DEFAULT_NOT_READY_REASONS"], ...LISTS["desk.DEFAULT_DISPOSITIONS"]];

export const settings = signal(/** @type {desk.DeskSettings | undefined} */ (undefined));
export const cannedReplies = signal(/** @type {desk.CannedReply[]} */ ([]));
export const macros = signal(/** @type {tickets.Macro[]} */ ([]));
/** The user's own signature and those of the mailboxes, once they are loaded. */
export const signatures = signal(/** @type {tickets.GetSignatureResponse | undefined} */ (undefined));

/**
 * Loads the lists and the tickets' settings again. A failure keeps the old ones. A part that the first call lacks is read
 * by itself.
 * @throws {import("../lib/api/connect.js").ApiError}
 */
export async function refreshLists() {
  const parts = await connection.call("InboxPageService/GetInboxSettings", {}, { patienceMs: 0 }).catch(() => {});
  /** @template {keyof Calls} Method @param {Method} method @param {Calls[Method]["response"] | undefined} response */
  const read = async (method, response) => response ?? connection.call(method, /** @type {CallRequest<Method>} */ ({}));
  await Promise.all([
    read("DeskService/GetDeskSettings", parts?.desk).then((response) => (settings.value = response.settings)),
    read("DeskService/ListCannedReplies", parts?.cannedReplies).then(({ replies }) => (cannedReplies.value = replies)),
    read("RuleService/ListMacros", parts?.macros).then((response) => (macros.value = response.macros)),
    read("TicketService/GetSignature", parts?.signature).then((response) => (signatures.value = response)),
    read("TicketService/GetTicketSettings", parts?.tickets).then((response) => (catalog.value = response)),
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
