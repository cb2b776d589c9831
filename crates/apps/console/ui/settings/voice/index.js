// The settings section for phone calls: the Asterisks, and what applies to all lines.

import { field } from "../../components/forms/draft.js";
import { icon } from "../../components/icon.js";
import { badge } from "../../components/list.js";
import { t as common } from "../../components/messages.js";
import { Page, PageForm, Panel, useRevisionDraft } from "../../components/page.js";
import { whenLoaded } from "../../components/states.js";
import { toastError } from "../../components/toast.js";
import { refreshSoftphone } from "../../inbox/voice/softphone.js";
import { connection, newId } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { optionsFor, queueName } from "../../lib/names.js";
import { html } from "../../lib/preact.js";
import { loadRouting, namesIn } from "../routing/config.js";
import { settingPath } from "../search/reveal.js";
import { t } from "./messages.js";
import { useProblems, withProblems } from "./problems.js";
import { Servers } from "./servers.js";

async function loadSettings() {
  const { settings, revision, hasTurnSecret } = await connection.call("VoiceSettingsService/GetVoiceSettings", {});
  return { settings: { ...settings, hasTurnSecret, turnSecret: "" }, revision };
}

/** @param {unknown} config @param {boolean} hasTurnSecret @returns {import("../../components/page.js").FieldGroup[]} */
function settingsGroups(config, hasTurnSecret) {
  /** @param {string} name @param {string} label @param {number} max */
  const limit = (name, label, max) =>
    field(name, label, { kind: "number", attributes: { required: true, min: 1, max } });
  const queues = optionsFor(namesIn(config, "queue"), queueName);
  return [
    {
      title: t("outbound"),
      text: t("outboundText"),
      fields: [
        field("allowedPrefixes", t("prefixes"), { kind: "lines", hint: t("prefixesHint") }),
        limit("userCallsPerHourMax", t("userLimit"), 1_000),
        limit("clusterCallsPerHourMax", t("totalLimit"), 100_000),
      ],
    },
    {
      title: t("recording"),
      text: t("recordingText"),
      fields: [field("recordedQueues", t("recordedQueues"), { kind: "checks", options: queues })],
    },
    {
      title: t("ice"),
      text: t("iceText"),
      fields: [
        field("iceUrls", t("iceUrls"), { kind: "lines", hint: t("iceUrlsHint") }),
        field("turnSecret", t("turnSecret"), {
          hint: t(hasTurnSecret ? "turnSecretStored" : "turnSecretHint"),
          attributes: { type: "password", autocomplete: "new-password" },
        }),
      ],
    },
  ];
}

/** @param {{config: unknown, initial: Awaited<ReturnType<typeof loadSettings>>}} props */
function SettingsForm({ config, initial }) {
  const { draft, submit } = useRevisionDraft({
    groups: settingsGroups(config, false),
    initial,
    load: loadSettings,
    save: ({ turnSecret, hasTurnSecret: _, ...settings }, revision) =>
      connection.call("VoiceSettingsService/SetVoiceSettings", { requestId: newId(), settings, turnSecret, revision }),
    onSaved: () => refreshSoftphone().catch(toastError),
  });
  const { onSubmit, problemAt } = useProblems(submit, draft);
  const groups = withProblems(settingsGroups(config, draft.values.hasTurnSecret), problemAt);
  return html`<${PageForm} groups=${groups} draft=${draft} submitLabel=${common("save")} onSubmit=${onSubmit} />`;
}

/** Leads to the lines, each of which is a channel. */
function LineLinks() {
  return html`<${Panel} title=${t("lines")} text=${t("linesText")}><div class="row full">
    <a class="btn" href=${settingPath("/settings/channels", "line")}>${icon("phone-call")}${t("editLine")}</a>
    <a class="btn" href="/settings/channels?new=voice">${icon("plus")}${t("addLine")}</a>
  </div><//>`;
}

export function Phone() {
  const query = useQuery(() => Promise.all([loadRouting(), loadSettings()]), []);
  return html`<${Page} title=${t("title")} text=${t("intro")} actions=${badge(t("experimental"), "warn")}>
    ${whenLoaded(
      query,
      ([{ config }, initial]) => html`
        <${Servers} sites=${namesIn(config, "site")} />
        <${LineLinks} />
        <${SettingsForm} config=${config} initial=${initial} />`,
    )}
  <//>`;
}
