// The panels that interpret the status: the headline, the survivable failures and the server's warnings.

import { icon } from "../components/icon.js";
import { plain } from "../components/text/text.js";
import { dateTime } from "../lib/format.js";
import { siteName } from "../lib/names.js";
import { html } from "../lib/preact.js";
import { ask } from "./dialogs.js";
import { nextFailures, situationOf } from "./health.js";
import { t } from "./messages.js";
import { groupName, list } from "./names.js";

/** @typedef {import("./health.js").Status} Status */
/** @typedef {import("./health.js").Situation} Situation */

/** @type {Record<Situation["kind"], [tone: string, icon: import("../components/icon.js").IconName]>} */
const LOOKS = {
  forming: ["warn", "server"],
  isolated: ["bad", "unplug"],
  noQuorum: ["bad", "circle-x"],
  electing: ["bad", "refresh-cw"],
  controlPaused: ["bad", "circle-alert"],
  halted: ["bad", "circle-x"],
  siteDown: ["warn", "unplug"],
  nodeDown: ["warn", "unplug"],
  siteDrained: ["warn", "pause"],
  nodeDrained: ["warn", "pause"],
  recovering: ["warn", "refresh-cw"],
  failedOver: ["warn", "arrow-right-left"],
  singleNode: ["warn", "shield-off"],
  fewSites: ["warn", "shield-off"],
  twoSites: ["warn", "shield-check"],
  copyDown: ["warn", "unplug"],
  firstDown: ["bad", "circle-x"],
  retiring: ["warn", "log-out"],
  warnings: ["warn", "triangle-alert"],
  fine: ["ok", "circle-check"],
};

/** The button that ends a situation, if there is one. @param {Situation} props */
function Remedy({ kind, sites: [site] = [], nodes: [node] = [] }) {
  if (kind !== "failedOver" && kind !== "siteDrained" && kind !== "nodeDrained") return null;
  const action = kind === "failedOver" ? "failBack" : "resume";
  return html`<button type="button" class="btn" onClick=${() => ask(action, { site, node })}>
    <span class="clip">${t(`${action}Name`, { name: node ?? siteName(site ?? "") })}</span>
  </button>`;
}

/** @param {{status: Status}} props */
export function Headline({ status }) {
  const situation = situationOf(status);
  const { kind, sites, nodes, groups } = situation;
  const names = sites?.map(siteName) ?? groups?.map(groupName) ?? nodes ?? [];
  const values = { names: list(names), count: names.length };
  const [tone, symbol] = LOOKS[kind];
  return html`<div class="banner headline ${tone}">
    ${icon(symbol)}
    <div class="grow wrap" role="status" aria-label=${t("summary")}>
      <strong>${t(`${kind}Headline`, values)}</strong>
      <p class="soft sm">${t(`${kind}Detail`, values)}</p>
    </div>
    <${Remedy} ...${situation} />
  </div>`;
}

/** @param {{status: Status}} props */
export function Survivability({ status }) {
  /** @param {ReturnType<typeof nextFailures>[number]} failure */
  function row({ kind, site = "", stops }) {
    // Three sites are not expected to survive the loss of two.
    const tone = stops.length === 0 ? "ok" : kind === "twoSites" ? "neutral" : "warn";
    const effect =
      stops.length === status.groups.length
        ? t("allWouldStop")
        : t("wouldStop", { groups: list(stops.map(groupName)) });
    return html`<li key=${kind + site} class=${tone}>
      ${icon(stops.length === 0 ? "shield-check" : "shield-off")}
      <span class="medium clip">${kind === "site" ? siteName(site) : t(kind === "node" ? "anyNode" : "twoSites")}</span>
      <span class="badge ${tone}">${t(stops.length === 0 ? "keepsServing" : "stops")}</span>
      ${stops.length > 0 && html`<p class="soft sm wrap">${effect}</p>`}
    </li>`;
  }
  return html`<section class="card" aria-labelledby="cluster-next">
    <header><h2 id="cluster-next">${t("ifThisFails")}</h2></header>
    <ul class="rows survive">${nextFailures(status).map(row)}</ul>
  </section>`;
}

/** Shows a suggested command, which the server separates from its explanation with four spaces. @param {string} step */
function nextStep(step) {
  const [command = "", ...explanation] = step.split("    ");
  return html`<li lang="en"><code>${plain(command)}</code><p class="muted sm">${plain(explanation.join(" "))}</p></li>`;
}

/** The server's own findings, which are in English. @param {{status: Status}} props */
export function Warnings({ status: { problems, abandonedCells, nextSteps } }) {
  const count = problems.length + abandonedCells.length;
  return html`<section class="card" aria-labelledby="cluster-warnings">
    <header><h2 id="cluster-warnings">${t("warnings")}</h2>${count > 0 && html`<span class="badge warn">${count}</span>`}</header>
    <ul class="rows problems wrap">
      ${problems.map((problem) => html`<li class="warn" lang="en">${icon("triangle-alert")}<p>${plain(problem)}</p></li>`)}
      ${abandonedCells.map(
        ({ cell, wallMs }) => html`<li class="bad">
          ${icon("circle-x")}<p>${t("abandoned", { cell, time: dateTime(wallMs, { year: "numeric", timeZoneName: "short" }) })}</p>
        </li>`,
      )}
      ${count === 0 && html`<li class="ok">${icon("circle-check")}<p class="soft">${t("noWarnings")}</p></li>`}
    </ul>
    ${nextSteps.length > 0 && html`<div class="commands wrap"><h3 class="sm">${t("nextSteps")}</h3><ul>${nextSteps.map(nextStep)}</ul></div>`}
  </section>`;
}
