// The sample customer Li Wei, and the calls that play their simulated messenger and mailbox.

import { connection, newId, sleep } from "../lib/api/connection.js";
import { signal } from "../lib/preact.js";
import { ELSEWHERE } from "./drill.js";
import { t } from "./messages.js";

/** @typedef {{account: string, address: string}} Identity */

export const CUSTOMER = "Li Wei";
export const IDENTITIES = {
  messenger: { account: "demo-wechat", address: "li-wei" },
  mailbox: { account: "demo-mail", address: "li.wei@example.com" },
};
/** How long the sample question may take to reach its ticket. */
const OPENING_MS = 10_000;
/** An outage moves only the tickets whose customer has written in the last hour. This leaves a margin. */
const RECENT_MS = 30 * 60_000;

/** True once the newcomer has started the step about channels. */
export const showsDevices = signal(false);

/** @param {Identity} identity @param {AbortSignal} signal */
export function listMessages(identity, signal) {
  return connection.call("SimulatorService/ListSimulatedMessages", identity, { ...ELSEWHERE, signal });
}

/** @param {Identity} identity @param {string} text */
export function write(identity, text) {
  return connection.call(
    "SimulatorService/SendSimulatedMessage",
    { requestId: newId(), ...identity, displayName: CUSTOMER, text },
    ELSEWHERE,
  );
}

/** Returns the latest unresolved ticket that began in the messenger. @param {AbortSignal} [signal] */
export async function findTicket(signal) {
  const { account, address: customer } = IDENTITIES.messenger;
  const request = { filter: { account, customer } };
  const { tickets } = await connection.call("TicketService/ListTickets", request, { ...ELSEWHERE, signal });
  return tickets.find(({ status }) => !/RESOLVED|MERGED/.test(status));
}

/** Returns true if the customer has a ticket that an outage would move. */
async function hasRecentTicket() {
  const ticket = await findTicket();
  return !!ticket && Date.now() - Number(ticket.updatedWallMs) < RECENT_MS;
}

/** Sends the sample question, unless the customer has just asked. Returns true if it did. */
export async function askQuestion() {
  if (await hasRecentTicket()) return false;
  await write(IDENTITIES.messenger, t("sampleQuestion"));
  return true;
}

/** Takes the messenger down or brings it back. An outage first gets a ticket to move. @param {boolean} down */
export async function setOutage(down) {
  if (down && (await askQuestion())) {
    for (const deadline = Date.now() + OPENING_MS; Date.now() < deadline && !(await hasRecentTicket()); )
      await sleep(300);
  }
  const request = { requestId: newId(), account: IDENTITIES.messenger.account, down };
  await connection.call("SimulatorService/SetSimulatedOutage", request, ELSEWHERE);
}
