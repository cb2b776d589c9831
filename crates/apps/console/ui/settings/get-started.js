// The Get started page: five steps from a new node to answered mail and chats.
//
// Invariant: no step's progress is stored. Each derives its own from the settings, so the page is also right after a
// change through another page, the CLI or the API. The cluster stores only whether admins still start on this page.

import { t as app } from "../app/messages.js";
import { navigate } from "../app/router.js";
import { homePath } from "../app/screens.js";
import { AddressWarning } from "../cluster/address-warning.js";
import { isForming } from "../cluster/health.js";
import { icon } from "../components/icon.js";
import { ErrorBanner, whenLoaded } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { toastError } from "../components/toast.js";
import { ApiError } from "../lib/api/connect.js";
import { connection, sleep } from "../lib/api/connection.js";
import { useChange, useQuery } from "../lib/hooks.js";
import { siteName } from "../lib/names.js";
import { html, useEffect, useRef } from "../lib/preact.js";
import { finishSetup } from "./company.js";
import { t } from "./messages.js";
import { loadRouting, useRouting } from "./routing/config.js";
import { STEP_NAMES, stepPath } from "./step.js";
import { step as chat } from "./steps/chat.js";
import { step as email } from "./steps/email.js";
import { step as hours } from "./steps/hours.js";
import { step as importing } from "./steps/import.js";
import { step as team } from "./steps/team.js";

/** @typedef {import("./step.js").StepName} StepName */
/** @typedef {import("./step.js").Progress & {name: StepName}} StepState */

/** @type {Record<StepName, import("./step.js").Step>} */
const STEPS = { email, team, hours, chat, import: importing };
const REFRESH_MS = 5_000;
const FORMING_PATIENCE_MS = 2_000;

const needsSetup = () => !!connection.info.value?.needsSetup;

async function finishAndLeave() {
  await finishSetup();
  navigate(homePath(), { replace: true });
}

async function loadProgress() {
  const [routing, status] = await Promise.all([loadRouting(), connection.call("ClusterService/GetStatus", {})]);
  /** A step whose service does not answer must not hide the others. @param {StepName} name @returns {Promise<StepState>} */
  async function stateOf(name) {
    const derived = STEPS[name].progress(routing).catch((error) => {
      if (!(error instanceof ApiError)) throw error;
      return { isDone: false };
    });
    // While the cluster is forming, a call that needs a cell waits for it.
    const late = isForming(status) ? [sleep(FORMING_PATIENCE_MS).then(() => ({ isDone: false }))] : [];
    return { name, ...(await Promise.race([derived, ...late])) };
  }
  const sites = [...new Set(status.nodes.map((node) => node.site))].sort();
  return { sites, isServing: !isForming(status), steps: await Promise.all(STEP_NAMES.map(stateOf)) };
}

/** @param {{steps: StepState[], current?: StepName, isSingle: boolean}} props */
function StepList({ steps, current, isSingle }) {
  const done = steps.filter((step) => step.isDone).length;
  const company = connection.info.value?.companyName;
  return html`<nav class="setup-steps" aria-label=${t("setupSteps")}>
    <header>
      <h2 class="wrap">${company ? t("setUpCompany", { company }) : t("setUp")}</h2>
      <p class="muted" role="status">${t("stepsDone", { done, total: steps.length })}</p>
      <span class="meter accent" style=${{ "--value": `${(100 * done) / steps.length}%` }} />
    </header>
    <ol>${steps.map(
      ({ name, isDone, summary, detail }, at) => html`<li key=${name}>
        <a href=${stepPath(name)} aria-current=${name === current ? "step" : undefined}>
          <span class="step-mark ${isDone ? "ok" : ""}">${isDone ? html`${icon("check", "s")}<span class="sr">${t("done")}</span>` : at + 1}</span>
          <span class="grow wrap"><b>${t(`stepTitle-${name}`)}</b><span class="soft sm">${summary ? plain(summary) : t(`stepHint-${name}`)}</span></span>
          ${isDone && name !== current && html`<span class="link sm">${t("changeStep")}</span>`}
        </a>
        ${name !== current && detail}
      </li>`,
    )}</ol>
    ${isSingle && html`<p class="muted sm">${t("singleServer")} <a class="link" href="/settings/backups">${t("setUpBackups")}</a></p>`}
  </nav>`;
}

/** Loads the configuration again, because the previous step may just have changed it. @param {{name: StepName, onDone: () => void, onChange: () => void}} props */
function StepContent({ name, onDone, onChange }) {
  const query = useRouting();
  const { View } = STEPS[name];
  function changed() {
    query.reload();
    onChange();
  }
  return whenLoaded(query, (routing) => html`<${View} routing=${routing} onDone=${onDone} onChange=${changed} />`);
}

/** What follows the last step. @param {{steps: StepState[]}} props */
function Finished({ steps }) {
  const isReachable = steps.some(({ name, isDone }) => isDone && (name === "email" || name === "chat"));
  return html`<header><h2 tabindex="-1">${t("setupFinished")}</h2>
      <p class="soft">${t(isReachable ? "setupFinishedText" : "setupUnreachableText")}</p></header>
    ${needsSetup() && html`<p class="soft">${t("setupStays")}</p>`}
    <${AddressWarning} />
    <div class="row">
      <a class="btn primary" href="/inbox">${t("openInbox")}</a><a class="btn" href="/settings/channels">${t("allSettings")}</a>
    </div>`;
}

/** @param {{progress: Awaited<ReturnType<typeof loadProgress>>, place?: string, reload: () => void}} props */
function Checklist({ progress: { steps, sites, isServing }, place, reload }) {
  const pane = useRef(/** @type {HTMLElement | null} */ (null));
  const current = STEP_NAMES.find((name) => name === place);
  /** @param {StepState[]} candidates */
  function pathOfNext(candidates) {
    const next = candidates.find(({ isDone }) => !isDone);
    return next ? stepPath(next.name) : "/settings/start/done";
  }
  const isComplete = steps.every(({ name, isDone }) => isDone || STEPS[name].isOptional);
  useEffect(() => {
    const hasPlace = !!current || place === "done";
    // An admin who arrives at a list that was completed on other pages has nothing to do here.
    if (isComplete && needsSetup()) (hasPlace ? finishSetup() : finishAndLeave()).catch(toastError);
    else if (!hasPlace) navigate(pathOfNext(steps), { replace: true });
  }, [place, isComplete]);
  useChange(place, () => pane.current?.querySelector("h2")?.focus());
  function onDone() {
    reload();
    navigate(pathOfNext(steps.slice(steps.findIndex(({ name }) => name === current) + 1)));
  }
  return html`<div class="setup">
    <${StepList} steps=${steps} current=${current} isSingle=${isServing && sites.length === 1} />
    <div key=${place} ref=${pane} class="content setup-pane">
      ${!isServing && html`<div class="banner warn" role="status">${icon("triangle-alert")}<p>${t("stepSitesText", { sites: sites.map(siteName).join(", ") })}</p></div>`}
      ${place === "done" && html`<${Finished} steps=${steps} />`}
      ${
        current &&
        html`<header><h2 tabindex="-1">${t(`stepTitle-${current}`)}</h2><p class="soft">${t(`stepText-${current}`)}</p></header>
          <${StepContent} name=${current} onDone=${onDone} onChange=${reload} />`
      }
    </div>
  </div>`;
}

/** @param {{record?: string}} props `record` is the name of a step. */
export function GetStarted({ record }) {
  const query = useQuery(loadProgress, []);
  const isWaitingForSites = !!query.data && !query.data.isServing;
  useEffect(() => {
    const timer = isWaitingForSites ? setInterval(query.reload, REFRESH_MS) : undefined;
    return () => clearInterval(timer);
  }, [isWaitingForSites]);
  return html`<div class="page">
    <header class="bar">
      <a class="link" href="/settings/channels">${app("settings")}</a><span class="muted row">${icon("chevron-right", "s")}</span>
      <h1 class="clip" tabindex="-1">${t("getStarted")}</h1>
      ${needsSetup() && html`<button type="button" class="btn ghost end" onClick=${() => finishAndLeave().catch(toastError)}>${t("dismissSetup")}</button>`}
    </header>
    <${ErrorBanner} error=${query.data && query.error} />
    ${whenLoaded(query, (progress) => html`<${Checklist} progress=${progress} place=${record} reload=${query.reload} />`)}
  </div>`;
}
