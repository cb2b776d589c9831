// The channel accounts with their health, and the page that connects one to its provider.

import { t as app } from "../../app/messages.js";
import { navigate } from "../../app/router.js";
import { Copyable, confirmAction } from "../../components/form-dialogs.js";
import { icon } from "../../components/icon.js";
import { list } from "../../components/list.js";
import { Menu } from "../../components/menu.js";
import { t as common } from "../../components/messages.js";
import { AddButton, Page, Panel, RevisionForm } from "../../components/page.js";
import { ErrorBanner, whenLoaded } from "../../components/states.js";
import { refreshAccounts } from "../../inbox/channels.js";
import { connection, newId } from "../../lib/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { html } from "../../lib/preact.js";
import { t as shared } from "../messages.js";
import { t as routing } from "../routing/messages.js";
import { channelGroups, fromForm, toForm } from "./form.js";
import { SiteStates, healthBadge, testChannel, toggleChannel } from "./health.js";
import { t } from "./messages.js";

const PATH = "/settings/channels";
const REFRESH_MS = 3_000;

/** @param {string} account */
const href = (account) => `${PATH}/${encodeURIComponent(account)}`;

/** @param {string} account @param {() => void} onDone */
function disconnect(account, onDone) {
  confirmAction(t("disconnectQuestion", { name: account }), t("disconnectText"), t("disconnect"), async () => {
    await connection.call("ChannelService/DeleteChannel", { requestId: newId(), account });
    navigate(PATH);
    onDone();
  });
}

/** @param {channels.Channel} channel @param {() => void} reload @returns {import("../../components/menu.js").MenuItem[]} */
function connectedActions(channel, reload) {
  const isDisabled = channel.health === "CHANNEL_HEALTH_DISABLED";
  return [
    {
      label: shared(isDisabled ? "enable" : "disable"),
      icon: isDisabled ? "play" : "pause",
      onSelect: () => toggleChannel(channel, reload),
    },
    {
      label: app("suspended"),
      icon: "mail-warning",
      onSelect: () => navigate(`/inbox/suspended?account=${encodeURIComponent(channel.account)}`),
    },
    { label: t("disconnect"), icon: "unplug", onSelect: () => disconnect(channel.account, reload) },
  ];
}

/** @param {channels.Channel} channel */
function siteBadges({ sites, health }) {
  if (sites.length === 0 || health === "CHANNEL_HEALTH_DISABLED") return "";
  return html`<span class="badges">${sites.map(({ site, health }) => healthBadge(health, connection.siteName(site)))}</span>`;
}

function ChannelList() {
  const query = useQuery(refreshAccounts, [], REFRESH_MS);
  const add = html`<${AddButton} label=${routing("addAccount")} onClick=${() => navigate("/settings/accounts?new")} />`;
  return html`<${Page} title=${t("channels")} text=${t("channelsText")} actions=${add}>
    <${ErrorBanner} error=${query.data && query.error} />
    ${whenLoaded(query, (channels) =>
      list({
        label: t("channels"),
        rows: channels.toSorted((a, b) => Number(!a.adapter) - Number(!b.adapter)),
        name: ({ account }) => account,
        href: ({ account }) => href(account),
        columns: [
          [shared("channelAccount"), ({ account }) => account],
          [shared("name"), ({ displayName }) => displayName],
          [t("adapter"), ({ adapter }) => adapter],
          [shared("status"), ({ health }) => healthBadge(health)],
          [routing("sites"), siteBadges],
          [t("fallbackOrder"), ({ fallbackAccounts }) => fallbackAccounts.join(" → ")],
        ],
        actions: (channel) => [
          {
            label: channel.adapter ? shared("edit") : t("connect"),
            icon: "plug",
            onSelect: () => navigate(href(channel.account)),
          },
          !!channel.adapter && { label: t("test"), icon: "activity", onSelect: () => testChannel(channel.account) },
          ...(channel.adapter ? connectedActions(channel, query.reload) : []),
        ],
        empty: { icon: "plug", title: shared("nothingYet"), text: shared("noWidgetsText") },
      }),
    )}
  <//>`;
}

/** @param {{account: string, stored: channels.GetChannelResponse, onSaved: () => void}} props */
function ChannelForm({ account, stored, onSaved }) {
  const choices = useQuery(
    (signal) => Promise.all([connection.call("ChannelService/ListAdapters", {}, { signal }), refreshAccounts(signal)]),
    [],
  );
  const shape = (/** @type {channels.GetChannelResponse} */ { settings, revision }) => ({
    settings: toForm(settings),
    revision,
  });
  const load = () => connection.call("ChannelService/GetChannel", { account }).then(shape);
  /** @param {import("./form.js").Form} form @param {Int64} revision */
  const save = (form, revision) =>
    connection.call("ChannelService/SetChannel", { requestId: newId(), account, settings: fromForm(form), revision });
  return whenLoaded(choices, ([{ adapters }, all]) => {
    const groups = channelGroups(
      stored,
      adapters,
      all.map((other) => other.account).filter((name) => name !== account),
    );
    return html`<${RevisionForm} groups=${groups} initial=${shape(stored)} load=${load} save=${save} onSaved=${onSaved} />`;
  });
}

/** @param {{account: string}} props */
function ChannelPage({ account }) {
  const query = useQuery(
    (signal) => connection.call("ChannelService/GetChannel", { account }, { signal }),
    [account],
    REFRESH_MS,
  );
  const connected = query.data?.settings && query.data.channel;
  const actions =
    connected &&
    html`${healthBadge(connected.health)}
    <button type="button" class="btn" onClick=${() => testChannel(account)}>${icon("activity")}${t("test")}</button>
    <${Menu} class="btn square" label=${common("actionsFor", { name: account })} items=${connectedActions(connected, query.reload)}>
      ${icon("ellipsis")}
    <//>`;
  return html`<${Page} title=${account} parent=${{ href: PATH, title: t("channels") }} actions=${actions}>
    ${whenLoaded(
      query,
      (stored) => html`
        <${ErrorBanner} error=${query.error} />
        ${connected && html`<${Panel} title=${t("health")} text=${t("healthText")}><${SiteStates} channel=${connected} /><//>`}
        ${
          stored.webhookUrls.length > 0 &&
          html`<${Panel} title=${t("webhookUrls")} text=${t("webhookUrlsText")}>
            ${stored.webhookUrls.map((url) => html`<${Copyable} key=${url} label=${url} text=${url} />`)}
          <//>`
        }
        <${ChannelForm} key="form" account=${account} stored=${stored} onSaved=${query.reload} />`,
    )}
  <//>`;
}

/** @param {{record?: string}} props */
export function Channels({ record }) {
  return record ? html`<${ChannelPage} account=${record} />` : html`<${ChannelList} />`;
}
