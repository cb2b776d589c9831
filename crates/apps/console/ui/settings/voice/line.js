// The form for one phone line: its numbers, and what its callers hear.

import { field, named, valueAt } from "../../components/forms/draft.js";
import { t as common } from "../../components/messages.js";
import { PageForm, useRevisionDraft } from "../../components/page.js";
import { whenLoaded } from "../../components/states.js";
import { toastError } from "../../components/toast.js";
import { refreshSoftphone } from "../../inbox/voice/softphone.js";
import { connection, newId } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { accountName, hoursName, optionsFor, queueName } from "../../lib/names.js";
import { html } from "../../lib/preact.js";
import { LIMITS } from "../../lib/server.js";
import { accountsOf } from "../channels/accounts.js";
import { t as shared } from "../messages.js";
import { loadRouting, namesIn } from "../routing/config.js";
import { t as routing } from "../routing/messages.js";
import { t } from "./messages.js";
import { KEYS, fromForm, toForm } from "./model.js";
import { useProblems, withProblems } from "./problems.js";
import { PromptControl } from "./prompt.js";
import { MenusControl, StepControl } from "./steps.js";

/** @typedef {import("../../components/page.js").FieldGroup} FieldGroup */
/** @typedef {import("./steps.js").LineContext} LineContext */
/** @typedef {import("./model.js").Form} Form */

/** @param {import("../../components/forms/form-controls.js").ControlProps<voice.Prompt>} props */
function PromptField({ spec: { label, hint, attributes }, value, onChange }) {
  const { context, error } = /** @type {{context: LineContext, error?: string}} */ (attributes);
  return html`<${PromptControl} label=${label} hint=${hint} error=${error} canSpeak=${context.canSpeak} value=${value} onChange=${onChange} />`;
}

/** Returns a field whose value is an object. @param {LineContext} context @param {Function} Control */
const fieldWith =
  (context, Control) =>
  /** @param {string} path @param {string} label @param {Partial<import("../../components/forms/draft.js").FieldSpec>} [rest] */
  (path, label, rest) =>
    field(path, label, { kind: "rows", Control, attributes: { context }, ...rest });

/** @param {unknown} config @param {LineContext} context @returns {FieldGroup} */
function numbersGroup(config, context) {
  return {
    title: t("numbers"),
    text: t("numbersText"),
    fields: [
      field("numbers", t("inboundNumbers"), { kind: "lines", hint: t("inboundNumbersHint") }),
      field("callerId", t("callerId"), { hint: t("callerIdHint"), attributes: { type: "tel" } }),
      field("language", t("language"), {
        hint: t("languageHint"),
        options: [["", shared("automatic")], ...context.languages],
      }),
      field("hours", routing("hours"), {
        options: [["", t("queueHours")], ...optionsFor(namesIn(config, "hours"), hoursName)],
      }),
    ],
  };
}

/** @param {LineContext} context @returns {FieldGroup} */
function waitingGroup(context) {
  const prompt = fieldWith(context, PromptField);
  const options = /** @type {import("../../components/forms/draft.js").Option[]} */ ([
    ["", shared("off")],
    ...named(KEYS),
  ]);
  const has = (/** @type {string} */ key) => (/** @type {unknown} */ form) => !!valueAt(form, ["waiting", key]);
  return {
    title: t("waiting"),
    text: t("waitingText"),
    fields: [
      field("waiting.announcePosition", t("announcePosition"), { kind: "flag" }),
      field("waiting.announceWait", t("announceWait"), { kind: "flag" }),
      prompt("waiting.music", t("music"), { hint: t("stockSound") }),
      field("waiting.callbackKey", t("callbackKey"), { options }),
      prompt("waiting.callbackPrompt", t("callbackPrompt"), {
        hint: t("callbackPromptHint"),
        when: has("callbackKey"),
      }),
      prompt("waiting.callbackConfirmation", t("callbackConfirmation"), {
        hint: t("stockSound"),
        when: has("callbackKey"),
      }),
      field("waiting.voicemailKey", t("voicemailKey"), { options }),
      prompt("waiting.voicemailOffer", t("voicemailOffer"), {
        hint: t("voicemailOfferHint"),
        when: has("voicemailKey"),
      }),
      field("waiting.waitMinutesMax", t("waitMinutes"), {
        kind: "number",
        hint: t("waitMinutesHint"),
        attributes: { min: 0, max: LIMITS["voice.Waiting.wait_minutes_max.max"] },
      }),
    ],
  };
}

/** @param {unknown} config @param {LineContext} context @returns {FieldGroup[]} */
function lineGroups(config, context) {
  const prompt = fieldWith(context, PromptField);
  const step = fieldWith(context, StepControl);
  const widgets = optionsFor(accountsOf(config, "chat"), accountName);
  return [
    numbersGroup(config, context),
    {
      title: t("open"),
      text: t(context.canSpeak ? "openText" : "openTextUpload"),
      fields: [step("open", t("greeting"))],
    },
    { title: t("menus"), text: t("menusText"), fields: [fieldWith(context, MenusControl)("menus", t("menus"))] },
    { title: t("closed"), text: t("closedText"), fields: [step("closed", t("closedPrompt"))] },
    waitingGroup(context),
    {
      title: t("announcements"),
      fields: [
        prompt("voicemailPrompt", t("voicemailPrompt"), { hint: t("stockSound") }),
        prompt("recordingPrompt", t("recordingPrompt"), { hint: t("stockSound") }),
        prompt("incidentPrompt", t("incidentPrompt"), { hint: t("incidentPromptHint") }),
      ],
    },
    {
      title: t("webCalls"),
      text: t("webCallsText"),
      fields: [field("webAccounts", t("webAccounts"), { kind: "checks", options: widgets })],
    },
  ];
}

/** @param {string} account */
async function loadLine(account) {
  const { line } = await connection.call("VoiceSettingsService/GetLine", { account });
  return { settings: toForm(line?.line), revision: line?.revision ?? "0" };
}

/** @param {{account: string, config: unknown, canSpeak: boolean, initial: {settings: Form, revision: Int64}}} props */
function LoadedForm({ account, config, canSpeak, initial }) {
  /** @type {LineContext} */
  const basics = {
    queues: optionsFor(namesIn(config, "queue"), queueName),
    languages: optionsFor(namesIn(config, "language"), (tag) => String(valueAt(config, ["language", tag]))),
    canSpeak,
    menus: [],
    problemAt: () => undefined,
  };
  const { draft, submit } = useRevisionDraft({
    groups: lineGroups(config, basics),
    initial,
    load: () => loadLine(account),
    save: (form, revision) =>
      connection.call("VoiceSettingsService/SetLine", { requestId: newId(), account, line: fromForm(form), revision }),
    onSaved: () => refreshSoftphone().catch(toastError),
  });
  const { onSubmit, problemAt } = useProblems(submit, draft);
  // The same fields, with controls that know the draft's menus and the server's refusal.
  const groups = withProblems(lineGroups(config, { ...basics, menus: draft.values.menus, problemAt }), problemAt);
  return html`<${PageForm} groups=${groups} draft=${draft} submitLabel=${common("save")} onSubmit=${onSubmit} />`;
}

/** @param {{account: string}} props */
export function LineForm({ account }) {
  const query = useQuery(
    () => Promise.all([loadLine(account), loadRouting(), connection.call("VoiceSettingsService/GetVoiceSettings", {})]),
    [account],
  );
  return whenLoaded(
    query,
    ([initial, { config }, { canSynthesize }]) =>
      html`<${LoadedForm} account=${account} config=${config} canSpeak=${canSynthesize} initial=${initial} />`,
  );
}
