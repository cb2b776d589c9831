// The checklist that leads from an empty cluster to a first answered chat.

import { me } from "../app/session.js";
import { SITES_MIN, isForming } from "../cluster/health.js";
import { field, named, useDraft, valueAt } from "../components/draft.js";
import { Controls } from "../components/form-controls.js";
import { icon } from "../components/icon.js";
import { Page } from "../components/page.js";
import { ErrorBanner, whenLoaded } from "../components/states.js";
import { toastError } from "../components/toast.js";
import { connection, newId } from "../lib/connection.js";
import { useAction, useQuery } from "../lib/hooks.js";
import { html, useEffect } from "../lib/preact.js";
import { t as backupText } from "./backups/messages.js";
import { t } from "./messages.js";
import { editToml, loadRouting, namesIn } from "./routing/config.js";
import { t as routingText } from "./routing/messages.js";
import { review } from "./routing/review.js";
import { timeZoneField } from "./routing/schemas.js";
import { setRights } from "./users.js";
import { TryWidgetLink, loadWidget, loadWidgets, widgetSettingsPath } from "./widgets.js";

/** @typedef {Awaited<ReturnType<typeof loadProgress>>} Progress */
/** @typedef {{company: string, name: string, site: string, time_zone: string}} Answers */

const [QUEUE, ACCOUNT] = ["support", "website"];
const REFRESH_MS = 5_000;

async function loadProgress() {
  const [routing, status] = await Promise.all([loadRouting(), connection.call("ClusterService/GetStatus", {})]);
  const sites = [...new Set(status.nodes.map((node) => node.site))].sort();
  const isServing = !isForming(status);
  const widgets = await loadWidgets(routing.config);
  const widget = widgets.find(({ settings }) => settings?.enabled) ?? widgets[0];
  const { agent } = me();
  const isLinked = !!valueAt(routing.config, ["agent", agent]);
  const hasAnswered = isLinked && isServing && (await hasHandledConversation(agent));
  return { routing, sites, isServing, widget, isLinked, hasAnswered };
}

/** @param {string} agent */
async function hasHandledConversation(agent) {
  const pages = await Promise.all([
    connection.call("SupervisorService/ListConversations", { agent, state: "CONVERSATION_STATE_ACTIVE", pageSize: 1 }),
    connection.call("SupervisorService/ListConversations", { agent, state: "CONVERSATION_STATE_CLOSED", pageSize: 1 }),
    connection.call("SupervisorService/SearchArchive", { agent, pageSize: 1 }),
  ]);
  return pages.some(({ conversations }) => conversations.length > 0);
}

/** Returns the entries of a minimal configuration that are missing. @param {Progress} progress @param {Answers} answers */
function missingEntries({ routing, sites }, { name, site, time_zone }) {
  return [
    ...sites.map((id) => ({ path: ["site", id], value: { name: id, time_zone } })),
    { path: ["channel", "web"], value: {} },
    { path: ["channel_account", ACCOUNT], value: { channel: "web", site, queue: QUEUE } },
    { path: ["queue", QUEUE], value: {} },
    { path: ["agent", me().name], value: { name, site } },
  ].filter(({ path }) => valueAt(routing.config, path) === undefined);
}

const linkAgent = () => setRights({ ...me(), agent: me().name });

/** @param {string} account @param {string} [title] */
async function enableWidget(account, title) {
  const { settings, revision } = await loadWidget(account);
  const appearance = title
    ? { ...settings?.appearance, texts: { en: { title }, ...settings?.appearance?.texts } }
    : settings?.appearance;
  const enabled = { ...settings, appearance, enabled: true };
  await connection.call("WidgetService/SetWidgetSettings", {
    requestId: newId(),
    account,
    revision,
    settings: enabled,
  });
}

/** @param {{progress: Progress, reload: () => void}} props */
function SetupForm({ progress, reload }) {
  const fields = [
    field("company", t("company"), { attributes: { required: true } }),
    field("name", t("yourName"), { attributes: { required: true } }),
    field("site", t("yourSite"), { options: named(progress.sites) }),
    timeZoneField(),
  ];
  const site = connection.info.value?.site ?? "";
  const { timeZone } = Intl.DateTimeFormat().resolvedOptions();
  const draft = useDraft({ company: "", name: me().displayName || me().name, site, time_zone: timeZone }, fields);
  const action = useAction();
  // If one of these steps fails, the checklist offers it again.
  const onApplied = () =>
    linkAgent()
      .then(() => enableWidget(ACCOUNT, draft.values.company))
      .catch(toastError)
      .finally(reload);
  async function propose() {
    const base = progress.routing;
    review({
      base,
      toml: await editToml(base.toml, missingEntries(progress, draft.values)),
      onRebase: reload,
      onApplied,
    });
  }
  return html`<form class="fields" onSubmit=${(/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    action.run(propose);
  }}>
    <${Controls} fields=${fields} draft=${draft} />
    <${ErrorBanner} error=${action.error} />
    <div class="full"><button class="btn primary" aria-busy=${action.busy}>${routingText("review")}</button></div>
  </form>`;
}

/** @param {{progress: Progress, reload: () => void}} props */
function Checklist({ progress, reload }) {
  const { routing, sites, isServing, widget, isLinked, hasAnswered } = progress;
  /** @param {string} label @param {() => Promise<unknown>} action */
  const button = (label, action) =>
    html`<button type="button" class="btn primary" onClick=${() => action().then(reload, toastError)}>${label}</button>`;
  const link = (/** @type {string} */ label, /** @type {string} */ href) =>
    html`<a class="btn" href=${href}>${label}</a>`;
  const isEnabled = !!widget?.settings?.enabled;
  const linking = namesIn(routing.config, "agent").includes(me().name)
    ? button(t("linkMe"), linkAgent)
    : html`${link(routingText("addAgent"), "/settings/agents?new")}${link(t("users"), "/settings/users")}`;
  const first = isServing && sites.length < SITES_MIN ? "stepSingleNode" : "stepSites";
  const steps = [
    {
      title: t(first),
      text: t(`${first}Text`, { sites: sites.join(", ") }),
      isDone: isServing,
      content: first === "stepSingleNode" && link(backupText("open"), "/settings/backups"),
    },
    {
      title: t("stepRouting"),
      text: t("stepRoutingText"),
      isDone: !!widget,
      content: widget
        ? link(routingText("queues"), "/settings/queues")
        : html`<${SetupForm} progress=${progress} reload=${reload} />`,
    },
    { title: t("stepAgent"), text: t("stepAgentText"), isDone: isLinked, content: widget && !isLinked && linking },
    {
      title: t("stepWidget"),
      text: t("stepWidgetText"),
      isDone: isEnabled,
      content:
        widget &&
        (isEnabled
          ? link(t("customizeWidget"), widgetSettingsPath(widget.account))
          : button(t("enableWidget"), () => enableWidget(widget.account))),
    },
    {
      title: t("stepChat"),
      text: t("stepChatText"),
      isDone: hasAnswered,
      content:
        widget &&
        isEnabled &&
        isLinked &&
        html`<${TryWidgetLink} account=${widget.account} /><a class="btn primary" href="/inbox">${t("openInbox")}</a>`,
    },
  ];
  const done = steps.filter((step) => step.isDone).length;
  return html`<div class="card checklist">
    <header>
      <h2>${t("firstChat")}</h2>
      <span class="end muted" role="status">${t("stepsDone", { done, total: steps.length })}</span>
      <span class="meter ok" style=${{ "--value": `${(100 * done) / steps.length}%` }} />
    </header>
    <ol>${steps.map(
      ({ title, text, isDone, content }, at) => html`<li>
        <span class="tile ${isDone ? "ok" : "accent"}">${isDone ? html`${icon("check")}<span class="sr">${t("done")}</span>` : at + 1}</span>
        <div class="grow"><h3>${title}</h3><p class="soft wrap">${text}</p>${content && html`<div class="row">${content}</div>`}</div>
      </li>`,
    )}</ol>
  </div>`;
}

export function GetStarted() {
  const query = useQuery(loadProgress, []);
  const isWaitingForSites = !!query.data && !query.data.isServing;
  useEffect(() => {
    const timer = isWaitingForSites ? setInterval(query.reload, REFRESH_MS) : undefined;
    return () => clearInterval(timer);
  }, [isWaitingForSites]);
  return html`<${Page} title=${t("getStarted")}>
    ${whenLoaded(query, (progress) => html`<${Checklist} progress=${progress} reload=${query.reload} />`)}
  <//>`;
}
