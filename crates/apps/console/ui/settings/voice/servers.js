// Each site's Asterisk: its addresses, whether it answers, and how to get its configuration.

import { Dialog } from "../../components/dialog.js";
import { field } from "../../components/forms/draft.js";
import { Copyable, confirmAction, showDialog, showForm } from "../../components/forms/form-dialogs.js";
import { icon } from "../../components/icon.js";
import { badge } from "../../components/list.js";
import { Menu } from "../../components/menu.js";
import { t as common } from "../../components/messages.js";
import { Panel } from "../../components/page.js";
import { ErrorBanner, whenLoaded } from "../../components/states.js";
import { toastError } from "../../components/toast.js";
import { refreshSoftphone } from "../../inbox/voice/softphone.js";
import { connection, newId } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { optionsFor, siteName } from "../../lib/names.js";
import { html } from "../../lib/preact.js";
import { t as shared } from "../messages.js";
import { t } from "./messages.js";
import { configCommand } from "./model.js";

const REFRESH_MS = 5_000;

/** @param {Partial<voice.VoiceServer>} server */
function showCommand(server) {
  const title = t("configurationOf", { site: siteName(server.site) });
  showDialog(
    (onClose) => html`<${Dialog} title=${title} description=${t("configurationText")} onClose=${onClose}>
      <${Copyable} label=${t("command")} text=${configCommand(server)} />
    <//>`,
  );
}

/** @param {string[]} sites The choices for a new one. @param {voice.VoiceServerStatus | undefined} existing @param {() => void} onDone */
function editServer(sites, existing, onDone) {
  const site = field("site", t("site"), { options: optionsFor(sites, siteName), attributes: { required: true } });
  showForm({
    title: existing ? t("serverOf", { site: siteName(existing.server?.site) }) : t("addServer"),
    initial: { site: sites[0] ?? "", ariUrl: "", sipAddress: "", allowPrivateHost: true, ...existing?.server },
    fields: [
      ...(existing ? [] : [site]),
      field("ariUrl", t("ariUrl"), {
        hint: t("ariUrlHint"),
        attributes: { type: "url", required: true, placeholder: "http://10.1.0.5:8088" },
      }),
      field("sipAddress", t("sipAddress"), { hint: t("sipAddressHint"), attributes: { placeholder: "10.1.0.5:5060" } }),
      field("allowPrivateHost", shared("allowPrivateHost"), { kind: "flag" }),
    ],
    async submit(server) {
      const request = { requestId: newId(), server, revision: existing?.revision };
      await connection.call("VoiceSettingsService/SetVoiceServer", request).finally(onDone);
      if (!existing) showCommand(server);
    },
  });
}

/** @param {{status: voice.VoiceServerStatus, onChanged: () => void}} props */
function Server({ status, onChanged }) {
  const { server, responding, problem } = status;
  if (!server) return null;
  const name = t("serverOf", { site: siteName(server.site) });
  const remove = () =>
    confirmAction(shared("removeQuestion", { name }), t("removeServerText"), common("remove"), () =>
      connection
        .call("VoiceSettingsService/DeleteVoiceServer", { requestId: newId(), site: server.site })
        .then(onChanged),
    );
  /** @type {import("../../components/menu.js").MenuItem[]} */
  const items = [
    { label: t("showCommand"), icon: "code", onSelect: () => showCommand(server) },
    { label: shared("edit"), icon: "pencil", onSelect: () => editServer([], status, onChanged) },
    { label: common("remove"), icon: "trash-2", onSelect: remove },
  ];
  return html`<li class="row">
    <span class="tile ${responding ? "ok" : "bad"}">${icon("server")}</span>
    <div class="grow">
      <p><b>${siteName(server.site)}</b> <span class="muted">${server.ariUrl}</span></p>
      ${problem && html`<p class="muted sm" lang="en">${problem}</p>`}
    </div>
    ${responding ? badge(t("responding"), "ok") : badge(t("notResponding"), "bad")}
    <${Menu} class="btn small square ghost" label=${common("actionsFor", { name })} items=${items}>${icon("ellipsis")}<//>
  </li>`;
}

/** @param {{sites: string[]}} props */
export function Servers({ sites }) {
  const query = useQuery(
    (signal) => connection.call("VoiceSettingsService/ListVoiceServers", {}, { signal }),
    [],
    REFRESH_MS,
  );
  function onChanged() {
    query.reload();
    refreshSoftphone().catch(toastError);
  }
  /** @param {voice.ListVoiceServersResponse} response */
  function content({ servers }) {
    const free = sites.filter((site) => !servers.some(({ server }) => server?.site === site));
    return html`<${ErrorBanner} error=${query.error} />
      ${
        servers.length > 0
          ? html`<ul class="site-states">
            ${servers.map((status) => html`<${Server} key=${status.server?.site} status=${status} onChanged=${onChanged} />`)}
          </ul>`
          : html`<p class="muted">${t("noServers")}</p>`
      }
      <div><button type="button" class="btn small" disabled=${free.length === 0} onClick=${() => editServer(free, undefined, onChanged)}>
        ${icon("plus")}${t("addServer")}
      </button></div>`;
  }
  return html`<${Panel} title="Asterisk" text=${t("serversText")}><div class="stack full">${whenLoaded(query, content)}</div><//>`;
}
