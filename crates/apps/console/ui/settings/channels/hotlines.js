// A hotline: how the calls to a number are distributed among the sites' PBXs.

import { field } from "../../components/forms/draft.js";
import { confirmAction } from "../../components/forms/form-dialogs.js";
import { icon } from "../../components/icon.js";
import { t as common } from "../../components/messages.js";
import { Panel, RevisionForm } from "../../components/page.js";
import { whenLoaded } from "../../components/states.js";
import { ApiError } from "../../lib/api/connect.js";
import { connection, newId } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { optionsFor, queueName, siteName } from "../../lib/names.js";
import { html } from "../../lib/preact.js";
import { LIMITS } from "../../lib/server.js";
import { t as shared } from "../messages.js";
import { namesIn, useRouting } from "../routing/config.js";
import { t as routing } from "../routing/messages.js";
import { StateRow } from "./health.js";
import { t } from "./messages.js";

const REFRESH_MS = 5_000;
/** A SIP URI whose host is an IPv4 or IPv6 address. */
const PBX_URI = /^sips?:([^@\s]+@)?(\d{1,3}(\.\d{1,3}){3}|\[[\da-f:.]+\])(:\d+)?(;\S*)?$/i;
const required = { required: true };

/** @param {AbortSignal} [signal] */
export const loadHotlines = (signal) => connection.call("HotlineService/ListHotlines", {}, { signal });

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

/** @param {{sipAddress: string}} props */
function NoSipBanner({ sipAddress }) {
  return sipAddress ? null : html`<div class="banner accent">${icon("info")}<p>${t("noSip")}</p></div>`;
}

/** @param {unknown} config @returns {import("../../components/page.js").FieldGroup[]} */
function hotlineGroups(config) {
  /** @type {import("../../components/forms/editable-rows.js").RowColumn[]} */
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

/** @param {{account: string, onRemoved: () => void}} props */
export function Hotline({ account, onRemoved }) {
  const [query, active] = [useQuery(loadHotlines, [], REFRESH_MS), useRouting()];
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
  const remove = () =>
    confirmAction(t("removeHotlineQuestion"), t("removeHotlineText"), common("remove"), () =>
      connection.call("HotlineService/DeleteHotline", { requestId: newId(), account }).then(onRemoved),
    );
  const exists = !!query.data && !!find(query.data);
  return html`<div class="row">
      <p class="soft grow">${t("hotlinesText")}</p>
      ${exists && html`<button type="button" class="btn" onClick=${remove}>${icon("trash-2")}${common("remove")}</button>`}
    </div>
    ${whenLoaded(
      query,
      (all) => html`<${PbxStates} hotline=${find(all)} sipAddress=${all.sipAddress} />
        ${whenLoaded(
          active,
          ({ config }) => html`<${RevisionForm} groups=${hotlineGroups(config)} initial=${stored(all)}
            load=${() => loadHotlines().then(stored)} save=${save} onSaved=${query.reload} />`,
        )}`,
    )}`;
}
