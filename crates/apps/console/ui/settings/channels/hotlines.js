// Hotlines: how the calls to a number are distributed among the sites' PBXs.

import { navigate } from "../../app/router.js";
import { field, valueAt } from "../../components/draft.js";
import { confirmAction, showForm } from "../../components/form-dialogs.js";
import { icon } from "../../components/icon.js";
import { badge, list } from "../../components/list.js";
import { t as common } from "../../components/messages.js";
import { AddButton, Page, Panel, RevisionForm } from "../../components/page.js";
import { whenLoaded } from "../../components/states.js";
import { ApiError } from "../../lib/connect.js";
import { connection, newId } from "../../lib/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { accountName, optionsFor, queueName, siteName } from "../../lib/names.js";
import { html } from "../../lib/preact.js";
import { LIMITS } from "../../lib/server.js";
import { t as shared } from "../messages.js";
import { namesIn, useRouting } from "../routing/config.js";
import { t as routing } from "../routing/messages.js";
import { StateRow } from "./health.js";
import { t } from "./messages.js";

const PATH = "/settings/hotlines";
const REFRESH_MS = 5_000;
/** A SIP URI whose host is an IPv4 or IPv6 address. */
const PBX_URI = /^sips?:([^@\s]+@)?(\d{1,3}(\.\d{1,3}){3}|\[[\da-f:.]+\])(:\d+)?(;\S*)?$/i;
const required = { required: true };

/** @param {string} account */
const href = (account) => `${PATH}/${encodeURIComponent(account)}`;
/** @param {AbortSignal} [signal] */
const loadAll = (signal) => connection.call("HotlineService/ListHotlines", {}, { signal });

/**
 * A node that receives no SIP probes no PBX, so it cannot tell whether one responds.
 * @param {hotline.HotlineTargetState} state @returns {{health: channels.ChannelHealth, state: string}}
 */
function describe({ open, responding }, sipAddress = "") {
  if (!open) return { health: "CHANNEL_HEALTH_DISABLED", state: t("pbxClosed") };
  if (!sipAddress) return { health: "CHANNEL_HEALTH_UNSPECIFIED", state: t("pbxNotProbed") };
  return responding
    ? { health: "CHANNEL_HEALTH_UP", state: t("pbxReady") }
    : { health: "CHANNEL_HEALTH_DOWN", state: t("pbxSilent") };
}

/** @param {hotline.Hotline} hotline @param {string} sipAddress */
function summary({ targets, announcementUri }, sipAddress) {
  if (announcementUri) return badge(t("announcement"), "warn");
  if (!sipAddress) return badge(t("pbxNotProbed"));
  const ready = targets.filter(({ open, responding }) => open && responding).length;
  const isFailing = targets.some(({ open, responding }) => open && !responding);
  return badge(
    t("pbxCount", { ready, total: targets.length }),
    isFailing ? (ready ? "warn" : "bad") : ready ? "ok" : "neutral",
  );
}

/** @param {{sipAddress: string}} props */
function NoSipBanner({ sipAddress }) {
  return sipAddress ? null : html`<div class="banner accent">${icon("info")}<p>${t("noSip")}</p></div>`;
}

/** @param {unknown} config @param {hotline.Hotline[]} hotlines */
function addHotline(config, hotlines) {
  const isVoice = (/** @type {string} */ account) =>
    Number(valueAt(config, ["channel_account", account, "channel"]) === "voice");
  const free = namesIn(config, "channel_account").filter((name) => !hotlines.some(({ account }) => account === name));
  const options = optionsFor(free, accountName).sort(([a], [b]) => isVoice(b) - isVoice(a));
  showForm({
    title: t("addHotline"),
    submitLabel: shared("next"),
    initial: { account: "" },
    fields: [
      field("account", shared("channelAccount"), {
        options: [["", ""], ...options],
        hint: t("hotlineAccountHint"),
        attributes: required,
      }),
    ],
    submit: async ({ account }) => navigate(href(account)),
  });
}

function HotlineList() {
  const [query, { data: active }] = [useQuery(loadAll, [], REFRESH_MS), useRouting()];
  /** @param {hotline.Hotline} hotline */
  const remove = ({ account }) =>
    confirmAction(
      shared("removeQuestion", { name: accountName(account) }),
      t("removeHotlineText"),
      common("remove"),
      () => connection.call("HotlineService/DeleteHotline", { requestId: newId(), account }).then(query.reload),
    );
  const add =
    active &&
    html`<${AddButton} label=${t("addHotline")} onClick=${() => addHotline(active.config, query.data?.hotlines ?? [])} />`;
  return html`<${Page} title=${t("hotlines")} text=${t("hotlinesText")} actions=${add}>
    ${whenLoaded(
      query,
      ({ hotlines, sipAddress }) =>
        html`<${NoSipBanner} sipAddress=${sipAddress} />${list({
          label: t("hotlines"),
          rows: hotlines,
          name: ({ account }) => accountName(account),
          href: ({ account }) => href(account),
          columns: [
            [shared("channelAccount"), ({ account }) => accountName(account)],
            [t("dialedNumber"), ({ settings }) => settings?.number ?? ""],
            [routing("sites"), ({ targets }) => targets.map(({ site }) => siteName(site)).join(", ")],
            [shared("status"), (hotline) => summary(hotline, sipAddress)],
          ],
          actions: (hotline) => [
            { label: shared("edit"), icon: "pencil", onSelect: () => navigate(href(hotline.account)) },
            { label: common("remove"), icon: "trash-2", onSelect: () => remove(hotline) },
          ],
          empty: {
            icon: "phone",
            title: shared("nothingYet"),
            text: routing("emptyText", { action: t("addHotline") }),
          },
        })}`,
    )}
  <//>`;
}

/** @param {unknown} config @returns {import("../../components/page.js").FieldGroup[]} */
function hotlineGroups(config) {
  /** @type {import("../../components/editable-rows.js").RowColumn[]} */
  const columns = [
    {
      key: "site",
      label: routing("site"),
      share: 2,
      options: optionsFor(["", ...namesIn(config, "site")], siteName),
      attributes: required,
    },
    {
      key: "uri",
      label: "SIP URI",
      share: 6,
      attributes: { required: true, placeholder: "sip:support@10.1.0.5:5060" },
    },
    {
      key: "weight",
      label: t("weight"),
      share: 2,
      attributes: { required: true, type: "number", min: 1, max: LIMITS["hotline.HotlineTarget.weight.max"] },
    },
    {
      key: "queue",
      label: t("hoursOf"),
      share: 4,
      options: [["", routing("alwaysOpen")], ...optionsFor(namesIn(config, "queue"), queueName)],
    },
  ];
  return [
    {
      title: t("incomingCalls"),
      fields: [
        field("number", t("dialedNumber"), {
          hint: t("dialedNumberHint"),
          attributes: { required: true, placeholder: "+498001234567" },
        }),
        field("sources", t("sources"), {
          kind: "lines",
          hint: t("sourcesHint"),
          attributes: { required: true, placeholder: "203.0.113.0/24" },
        }),
      ],
    },
    {
      title: t("distribution"),
      text: t("distributionText"),
      fields: [
        field("targets", t("pbxs"), {
          kind: "rows",
          hint: t("pbxHint"),
          rows: {
            columns,
            addLabel: t("addPbx"),
            max: LIMITS["hotline.HotlineSettings.targets.items"],
            blank: { weight: "1" },
          },
        }),
      ],
    },
  ];
}

/** @param {{hotline?: hotline.Hotline, sipAddress: string}} props */
function PbxStates({ hotline, sipAddress }) {
  if (!hotline) return null;
  const { targets, settings, announcementUri } = hotline;
  return html`<${Panel} title=${shared("status")} text=${sipAddress && t("seenFrom", { address: sipAddress })}>
    <${NoSipBanner} sipAddress=${sipAddress} />
    ${
      announcementUri &&
      html`<div class="banner warn">
        ${icon("megaphone")}<p class="wrap">${t("announcementText", { uri: announcementUri })}</p>
      </div>`
    }
    <ul class="site-states full">${targets.map(
      (target, at) => html`<${StateRow} ...${describe(target, sipAddress)}
        title=${siteName(target.site)}
        detail=${[settings?.targets[at]?.uri, sipAddress && t("redirects", { count: Number(target.redirects) })].filter(Boolean).join(" · ")} />`,
    )}
    </ul>
  <//>`;
}

/** @param {{account: string}} props */
function HotlinePage({ account }) {
  const [query, active] = [useQuery(loadAll, [], REFRESH_MS), useRouting()];
  const find = (/** @type {hotline.ListHotlinesResponse} */ { hotlines }) =>
    hotlines.find((hotline) => hotline.account === account);
  const stored = (/** @type {hotline.ListHotlinesResponse} */ all) => find(all) ?? { revision: "0" };
  /** @param {Partial<hotline.HotlineSettings>} settings @param {Int64} revision */
  async function save(settings, revision) {
    const targets = (settings.targets ?? []).map((target) => ({
      ...target,
      uri: target.uri.trim(),
      weight: Number(target.weight),
    }));
    const invalid = targets.find(({ uri }) => !PBX_URI.test(uri));
    if (invalid || targets.length === 0)
      throw new ApiError({ message: invalid ? t("pbxInvalid", { uri: invalid.uri }) : t("pbxRequired") });
    await connection.call("HotlineService/SetHotline", {
      requestId: newId(),
      account,
      settings: { ...settings, targets },
      revision,
    });
  }
  return html`<${Page} title=${accountName(account)} parent=${{ href: PATH, title: t("hotlines") }}>
    ${whenLoaded(
      query,
      (all) => html`<${PbxStates} hotline=${find(all)} sipAddress=${all.sipAddress} />
        ${whenLoaded(
          active,
          ({ config }) => html`<${RevisionForm} groups=${hotlineGroups(config)} initial=${stored(all)}
            load=${() => loadAll().then(stored)} save=${save} onSaved=${query.reload} />`,
        )}`,
    )}
  <//>`;
}

/** @param {{record?: string}} props */
export function Hotlines({ record }) {
  return record ? html`<${HotlinePage} account=${record} />` : html`<${HotlineList} />`;
}
