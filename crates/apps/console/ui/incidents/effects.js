// What a playbook does, as a table for its editor and as sentences for people who apply it.

import { icon } from "../components/icon.js";
import { queueName } from "../lib/names.js";
import { html } from "../lib/preact.js";
import { LIMITS, LISTS } from "../lib/server.js";
import { t } from "./messages.js";

const POOLS = LISTS["routing.POOL"].filter((pool) => pool !== "frontline");
/** What a playbook can do to a queue: admit a pool of agents, or pause it. */
export const MEASURES = /** @type {const} */ ([...POOLS, "pause"]);
/** The API's limit for the queues of one reinforcement. */
const QUEUES_MAX = LIMITS["incidents.Reinforcement.queues.items"];

/** @typedef {(typeof MEASURES)[number]} Measure */
/** The queues that each measure applies to. @typedef {Record<Measure, string[]>} Measures */

/** @param {incidents.Playbook} playbook @returns {Measures} */
export function measuresOf({ reinforcements, pauseQueues }) {
  const queuesOf = (/** @type {string} */ pool) => [
    ...new Set(
      reinforcements.flatMap((reinforcement) => (reinforcement.pools.includes(pool) ? reinforcement.queues : [])),
    ),
  ];
  return {
    reserve: queuesOf("reserve"),
    "back-office": queuesOf("back-office"),
    outsourcer: queuesOf("outsourcer"),
    pause: pauseQueues,
  };
}

/** The inverse of `measuresOf`. @param {Measures} measures */
export function fromMeasures(measures) {
  const reinforcements = [];
  for (const pool of POOLS) {
    for (let at = 0; at < measures[pool].length; at += QUEUES_MAX) {
      reinforcements.push({ pools: [pool], queues: measures[pool].slice(at, at + QUEUES_MAX) });
    }
  }
  return { reinforcements, pauseQueues: measures.pause };
}

/** @param {{playbook: incidents.Playbook}} props */
export function Effects({ playbook }) {
  const measures = measuresOf(playbook);
  /** @param {import("../components/icon.js").IconName} symbol @param {string} text */
  const item = (symbol, text) =>
    html`<li class="row top">${icon(symbol, "s")}<span class="grow wrap">${text}</span></li>`;
  const items = [
    ...MEASURES.filter((measure) => measures[measure].length > 0).map((measure) =>
      item(
        measure === "pause" ? "pause" : "user-plus",
        t(`effect-${measure}`, { queues: measures[measure].map(queueName).join(", ") }),
      ),
    ),
    playbook.offerCallbacks && item("phone", t("effectCallbacks")),
    playbook.askToReturnLater && item("clock", t("effectReturnLater")),
  ].filter(Boolean);
  return items.length > 0 ? html`<ul class="effects">${items}</ul>` : html`<p class="muted">${t("noEffects")}</p>`;
}
