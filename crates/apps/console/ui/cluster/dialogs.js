// The confirmations for draining, resuming, retiring and running a drill. Each names the consequence.

import { Dialog, ReasonField } from "../components/dialog.js";
import { Field } from "../components/forms/field.js";
import { ErrorBanner, Loading } from "../components/states.js";
import { toast } from "../components/toast.js";
import { connection, newId } from "../lib/api/connection.js";
import { duration } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { siteName } from "../lib/names.js";
import { html, signal, useState } from "../lib/preact.js";
import { groupsLedBy, groupsWithoutQuorum, sitesOf } from "./health.js";
import { t } from "./messages.js";
import { groupName, list } from "./names.js";
import { refresh, startDrill } from "./status.js";

const DRILL_DURATIONS_MS = [10_000, 30_000, 60_000, 120_000, 300_000, 480_000];
const DRAIN_SPREADS_MS = [0, 30_000, 300_000];

/** @typedef {import("./health.js").Status} Status */
/** @typedef {{kind: "drain" | "resume" | "failBack" | "retire" | "drill", target: api.DrainTarget, requestId: string}} Request */

const request = signal(/** @type {Request | undefined} */ (undefined));

/** Opens the dialog for an action. @param {Request["kind"]} kind @param {api.DrainTarget} [target] */
export function ask(kind, target = {}) {
  request.value = { kind, target, requestId: newId() };
}

export function closeDialog() {
  request.value = undefined;
}

/** @param {api.DrainTarget} target */
const targetName = (target) => target.node ?? siteName(target.site ?? "");

/** @param {Status} status @param {api.DrainTarget} target */
const nodesOf = (status, target) =>
  status.nodes.filter(({ node, site }) => node === target.node || site === target.site);

const inputValue = (/** @type {Event} */ event) => /** @type {HTMLInputElement} */ (event.currentTarget).value;

/** Returns true if the user has typed the site's name or ID. @param {string} typed @param {string} site */
const namesSite = (typed, site) =>
  [siteName(site), site].some((accepted) => accepted.toLowerCase() === typed.trim().toLowerCase());

/** @param {{lines: (string | false)[]}} props */
function Consequences({ lines }) {
  return html`<div class="banner warn consequences"><ul class="grow wrap">${lines.map((line) => line && html`<li>${line}</li>`)}</ul></div>`;
}

/** @param {Request & {status: Status}} props */
function DrainDialog({ status, target, requestId }) {
  const [name, nodes] = [targetName(target), nodesOf(status, target)];
  const [led, stopped] = [groupsLedBy(status, nodes), groupsWithoutQuorum(status, nodes)];
  const cannotRestart = nodes.some((node) => node.cannotRestart);
  /** @param {Record<string, string>} values */
  async function drain({ reason, spreadMs }) {
    await connection.call("ClusterService/Drain", { requestId, target, reason, spreadMs: Number(spreadMs) });
    toast(t("drainStarted", { name }));
    refresh();
  }
  return html`<${Dialog} title=${t("drainTitle", { name })} description=${t("drainText")} submitLabel=${t("drainName", { name })} danger
    onSubmit=${drain} onClose=${closeDialog}>
    <${Consequences} lines=${[
      t("drainClients", { count: nodes.reduce((sum, node) => sum + node.streams, 0) }),
      led.length > 0 && t("drainLeaders", { groups: list(led.map(groupName)) }),
      stopped.length > 0 && t("drainKeepRunning", { name, groups: list(stopped.map(groupName)) }),
      cannotRestart && t("drainCannotRestart", { name }),
      stopped.length === 0 && !cannotRestart && t("drainMaySwitchOff", { name }),
    ]} />
    <${ReasonField} />
    <${Field} as="select" label=${t("drainSpread")} name="spreadMs">
      ${DRAIN_SPREADS_MS.map(
        (ms) => html`<option value=${ms} defaultSelected=${ms === 30_000}>
          ${ms === 0 ? t("immediately") : t("overDuration", { duration: duration(ms, "long") })}
        </option>`,
      )}
    <//>
  <//>`;
}

/** Ends a drain, or fails back after an outage. Both are the same call. @param {Request} props */
function ResumeDialog({ kind, target, requestId }) {
  const name = targetName(target);
  async function resume() {
    await connection.call("ClusterService/Resume", { requestId, target });
    toast(t("resumed", { name }));
    refresh();
  }
  const isFailback = kind === "failBack";
  return html`<${Dialog} title=${t(isFailback ? "failBackTitle" : "resumeTitle", { name })}
    submitLabel=${t(isFailback ? "failBackName" : "resumeName", { name })} onSubmit=${resume} onClose=${closeDialog}>
    <p class="soft wrap">${t("resumeText", { name })}</p>
  <//>`;
}

/** Shows what the cluster would do, or why it would refuse. @param {Request & {status: Status}} props */
function RetireDialog({ status, target: { site = "" }, requestId }) {
  const name = siteName(site);
  const others = sitesOf(status).filter(({ id, condition }) => id !== site && condition !== "down");
  const [successor, setSuccessor] = useState("");
  const [typed, setTyped] = useState("");
  const { data, error } = useQuery(
    (signal) => connection.call("ClusterService/RetireSite", { requestId, site, successor, dryRun: true }, { signal }),
    [site, successor],
  );
  const plan = error ? undefined : data;
  const chosen = successor || data?.successor || "";
  async function retire() {
    await connection.call("ClusterService/RetireSite", { requestId, site, successor: chosen });
    toast(t("retiringHeadline", { names: name }));
    refresh();
  }
  const to = siteName(chosen);
  return html`<${Dialog} title=${t("retireTitle", { name })} description=${t("retireText")} submitLabel=${t("retireName", { name })}
    danger disabled=${!plan || !namesSite(typed, site)} onSubmit=${retire} onClose=${closeDialog}>
    <${Field} as="select" label=${t("retireSuccessor")} value=${chosen} onChange=${(/** @type {Event} */ event) => setSuccessor(inputValue(event))}>
      ${others.map(({ id }) => html`<option key=${id} value=${id}>${siteName(id)}</option>`)}
    <//>
    <${ErrorBanner} error=${error} />
    ${!plan && !error && html`<${Loading} />`}
    ${
      plan &&
      html`<${Consequences} lines=${[
        t("retireNodes", { nodes: list(plan.nodes) }),
        t("retireMoves", { name: to, accounts: plan.accounts.length, agents: plan.agents }),
        plan.remainingSites === 2 && t("retireLeavesTwo", { name: to }),
        plan.remainingSites === 1 && t("retireLeavesOne"),
      ]} />`
    }
    <${Field} label=${t("typeToConfirm", { name })} autocomplete="off" spellcheck=${false} value=${typed}
      onInput=${(/** @type {Event} */ event) => setTyped(inputValue(event))} />
  <//>`;
}

/** @param {{status: Status}} props */
function DrillDialog({ status }) {
  const sites = sitesOf(status);
  const [site, setSite] = useState(sites[0]?.id ?? "");
  const [typed, setTyped] = useState("");
  const [name, led] = [siteName(site), groupsLedBy(status, nodesOf(status, { site }))];
  const view = sites.find(({ id }) => id === site)?.view;
  return html`<${Dialog} title=${t("runDrill")} description=${t("drillText")} submitLabel=${t("cutOffName", { name })} danger
    disabled=${!namesSite(typed, site)} onClose=${closeDialog}
    onSubmit=${(/** @type {Record<string, string>} */ values) => startDrill(status, site, Number(values.durationMs))}>
    <div class="fields">
      <${Field} as="select" label=${t("site")} value=${site} onChange=${(/** @type {Event} */ event) => setSite(inputValue(event))}>
        ${sites.map(({ id }) => html`<option key=${id} value=${id}>${siteName(id)}</option>`)}
      <//>
      <${Field} as="select" label=${t("duration")} name="durationMs">
        ${DRILL_DURATIONS_MS.map((ms) => html`<option value=${ms} defaultSelected=${ms === 30_000}>${duration(ms, "long")}</option>`)}
      <//>
    </div>
    <${Consequences} lines=${[
      !!view && t("drillPeople", { name, conversations: view.conversations, agents: view.agents }),
      led.length > 0 ? t("drillLeaders", { groups: list(led.map(groupName)) }) : t("drillNoLeaders"),
      t("drillAlert"),
      connection.endpoint.value?.site === site && t("drillOwnSite", { name }),
    ]} />
    <${Field} label=${t("typeToConfirm", { name })} autocomplete="off" spellcheck=${false} value=${typed}
      onInput=${(/** @type {Event} */ event) => setTyped(inputValue(event))} />
  <//>`;
}

/** Shows the dialog that `ask` opened, if any. @param {{status: Status}} props */
export function ActionDialog({ status }) {
  if (!request.value) return null;
  const Form = {
    drain: DrainDialog,
    resume: ResumeDialog,
    failBack: ResumeDialog,
    retire: RetireDialog,
    drill: DrillDialog,
  }[request.value.kind];
  return html`<${Form} ...${request.value} status=${status} />`;
}
