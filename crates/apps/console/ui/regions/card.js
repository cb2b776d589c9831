// The card beside a conversation that describes the customer's region.

import { fact, localTime } from "../inbox/conversation/facts.js";
import { Section } from "../inbox/conversation/section.js";
import { useRead } from "../inbox/thread/reads.js";
import { isPhoneLine } from "../inbox/voice/softphone.js";
import { connection } from "../lib/api/connection.js";
import { useChange, useTick } from "../lib/hooks.js";
import { html } from "../lib/preact.js";
import { t } from "./messages.js";

/** Returns today's date in a time zone, or nothing if the browser does not know the zone. @param {string} timeZone */
function dateIn(timeZone) {
  try {
    return new Date(connection.now()).toLocaleDateString("en", { timeZone });
  } catch {
    return undefined;
  }
}

/**
 * Shows nothing if the account's region has no profile, or for a phone line, which can be called from anywhere.
 * @param {{account: string}} props
 */
export function RegionCard({ account }) {
  const query = useRead("RegionService/GetRegionCard", account ? { account } : undefined);
  const card = query.data?.card;
  // A holiday can start or end during a conversation.
  useChange(card && dateIn(card.timeZone), (_, before) => before && query.reload());
  useTick(10_000);
  if (!card || isPhoneLine(account)) return null;
  return html`<${Section} title=${t("customerRegion")}>
    <dl class="facts">
      ${fact(t("region"), card.name)}
      ${fact(t("timeThere"), localTime(card.timeZone))}
      ${fact(t("holidayToday"), card.holiday)}
      ${fact(t("formOfAddress"), card.formOfAddress)}
    </dl>
  <//>`;
}
