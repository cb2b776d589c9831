// Turns a routing explanation into sentences.

import { duration, stopwatch } from "../../lib/format.js";
import { agentName, cellName, fieldName, queueName, siteName, userName } from "../../lib/names.js";
import { t, translated } from "./messages.js";
import { languageName } from "./summary.js";

/** The `IneligibleReason` behind each of the API's descriptions of an excluded agent. @type {Record<string, string>} */
const EXCLUSIONS = {
  "not ready": "NOT_READY",
  "logged out or disconnected": "UNREACHABLE",
  "at capacity": "AT_CAPACITY",
  "not responding": "NOT_RESPONDING",
  "backing off after a missed offer": "BACKOFF",
  "declined or was removed from this conversation": "DECLINED",
  retired: "NOT_CONFIGURED",
  "off shift or on a scheduled break": "OFF_SHIFT",
  "excluded by data residency": "RESIDENCY",
  "outsourcer contract limit reached": "CONTRACT_LIMIT",
  "ramping up after login": "LOGIN_RAMP_UP",
  "needed for a waiting call": "KEPT_FOR_CALL",
};

/** The text for each of the API's descriptions of a cell. A pattern's group is the cell's best free agent. */
const VERDICTS = /** @type {const} */ ([
  [/^had the best free agent: (\S*)/, "siteChosen"],
  [/^its best free agent ranked lower: (\S*)/, "siteRankedLower"],
  [/^all agents were busy/, "siteAwaited"],
  [/^no idle agents/, "siteBusy"],
  [/^cost /, "siteTooCostly"],
  [/^no eligible agents/, "siteUnstaffed"],
  [/^excluded by data residency/, "siteResidency"],
  [/^too many open requests/, "siteTooManyRequests"],
  [/^load not known/, "siteLoadUnknown"],
]);

/** @param {string[]} sites */
const siteNames = (sites) => sites.map((site) => siteName(site.trim())).join(", ");

/** @param {api.WaitCause} cause */
export function causeText({ kind, agent, supervisor, reason, durationMs, ahead, sites }) {
  const values = {
    agent: agentName(agent),
    supervisor: userName(supervisor),
    reason,
    duration: duration(durationMs),
    count: Number(ahead),
    sites: siteNames(sites),
  };
  return translated(`cause-${kind}`, kind, values);
}

/** @param {api.Requirement} requirement */
export function requirementText({ kind, name, level }) {
  const isSites = kind === "site" || kind === "residency";
  const shown = kind === "language" ? languageName(name) : isSites ? siteNames(name.split(",")) : fieldName(kind, name);
  return translated(`requires-${kind}`, name, { name: shown, level });
}

/** Says whether an eligible agent can take the conversation, and if not, why. @param {api.AgentEligibility} eligibility */
export function eligibilityText({ ineligibleReason, endsInMs }) {
  const reason = translated(ineligibleReason.replace("INELIGIBLE_REASON_", "agent-"), ineligibleReason);
  return Number(endsInMs) > 0 ? `${reason} · ${stopwatch(endsInMs)}` : reason;
}

/** Says what was decided. @param {api.RoutingDecision} decision */
export function decisionTitle({ decision, agent, toQueue, rule }) {
  return translated(`decision-${decision}`, rule, {
    agent: agentName(agent),
    target: toQueue ? queueName(toQueue) : agentName(agent),
  });
}

/** Says why a site was chosen or skipped. @param {api.CellConsidered} considered */
function verdictText({ cell, reason }) {
  const site = cellName(cell);
  for (const [pattern, key] of VERDICTS) {
    const match = pattern.exec(reason);
    if (match) return t(key, { site, agent: agentName(match[1]) });
  }
  return `${site}: ${reason}`;
}

/** Says why it was decided, in short lines. @param {api.RoutingDecision} decision */
export function decisionLines({
  decision,
  rule,
  candidates,
  by,
  reason,
  declineReason,
  overflowLevel,
  cells,
  excluded,
  excludedOmitted,
}) {
  const author = by?.name && (by.kind === "KIND_AGENT" ? agentName(by.name) : userName(by.name));
  const skipped = excluded.map(
    (one) => `${agentName(one.agent)} (${translated(`agent-${EXCLUSIONS[one.reason]}`, one.reason)})`,
  );
  const lines = [
    decision === "offered" && translated(`rule-${rule}`, rule),
    decision === "offered" && candidates > 0 && t("candidates", { count: candidates }),
    author && (reason ? t("decidedByWithReason", { name: author, reason }) : t("decidedBy", { name: author })),
    overflowLevel > 0 && t("overflowLevel", { level: overflowLevel }),
    ...cells.map(verdictText),
    skipped.length > 0 &&
      t("skipped", { agents: [...skipped, ...(excludedOmitted > 0 ? [`+${excludedOmitted}`] : [])].join(", ") }),
    declineReason && t("declineReason", { reason: declineReason }),
  ];
  return lines.filter((line) => !!line);
}

/** @param {api.CellAvailability} cell */
export function cellText({ responded, staffed, idleCapacity, waiting }) {
  return !responded ? t("cellSilent") : !staffed ? t("cellUnstaffed") : t("cellLoad", { free: idleCapacity, waiting });
}
