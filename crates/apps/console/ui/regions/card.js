// The card beside a conversation that describes the customer's region.

import { fact, localTime } from "../conversations/facts.js";
import { Section } from "../conversations/section.js";
import { connection } from "../lib/connection.js";
import { useQuery, useTick } from "../lib/hooks.js";
import { html } from "../lib/preact.js";
import { t } from "./messages.js";

/** A holiday can start or end during a conversation. */
const POLL_MS = 60_000;

/** Shows nothing if the account's region has no profile. @param {{account: string}} props */
export function RegionCard({ account }) {
  const load = async (/** @type {AbortSignal} */ signal) =>
    account ? connection.call("RegionService/GetRegionCard", { account }, { signal }) : undefined;
  const card = useQuery(load, [account], POLL_MS).data?.card;
  useTick(10_000);
  if (!card) return null;
  return html`<${Section} title=${t("customerRegion")}>
    <dl class="facts">
      ${fact(t("region"), card.name)}
      ${fact(t("timeThere"), localTime(card.timeZone))}
      ${fact(t("holidayToday"), card.holiday)}
      ${fact(t("formOfAddress"), card.formOfAddress)}
    </dl>
  <//>`;
}
