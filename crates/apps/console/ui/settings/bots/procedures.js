// Procedures: what bots and agents can do for a customer in the company's own systems.

import { navigate, route } from "../../app/router.js";
import { field } from "../../components/forms/draft.js";
import { confirmAction } from "../../components/forms/form-dialogs.js";
import { icon } from "../../components/icon.js";
import { languageField } from "../../components/forms/languages.js";
import { allPages, badge, list } from "../../components/list.js";
import { t as common } from "../../components/messages.js";
import { AddButton, Page, PageForm, PageSection, useRevisionDraft } from "../../components/page.js";
import { Empty, whenLoaded } from "../../components/states.js";
import { toastError } from "../../components/toast.js";
import { ApiError } from "../../lib/api/connect.js";
import { connection, newId } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { LANGUAGES, language as consoleLanguage } from "../../lib/i18n.js";
import { accountName, deriveId, optionsFor } from "../../lib/names.js";
import { html, useState } from "../../lib/preact.js";
import { LIMITS, LISTS } from "../../lib/server.js";
import { t as shared } from "../messages.js";
import { loadRouting, namesIn } from "../routing/config.js";
import { cleanField, fieldsField, filledTexts } from "./fields.js";
import { t } from "./messages.js";
import { keyField, storeKey } from "./secrets.js";
import { BLANK_PROCEDURE, templates } from "./templates.js";
import { titleOf } from "./words.js";

/** @typedef {Omit<bots.Procedure, "dailyLimit"> & {dailyLimit?: number, apiKey?: string}} Form */
/** @typedef {{settings: Form, revision: Int64}} Stored */

const PATH = "/settings/ai/procedures";
const METHODS = LISTS["bots.HttpMethod"];
const STAFF_GROUPS = LISTS["bots.StaffGroup"];

/** @param {unknown} values */
const isGet = (values) => /_(GET|UNSPECIFIED)$/.test(/** @type {Form} */ (values).method);
/** @param {unknown} values */
const isChange = (values) => !isGet(values) || /** @type {Form} */ (values).changes;

/** Shows the defaults as the form's controls need them. @param {bots.Procedure} procedure @returns {Form} */
function toForm(procedure) {
  const runBy = procedure.runBy === "STAFF_GROUP_UNSPECIFIED" ? "STAFF_GROUP_AGENTS" : procedure.runBy;
  return { ...procedure, runBy, dailyLimit: procedure.dailyLimit || undefined };
}

/** @returns {Promise<Stored[]>} */
async function loadProcedures() {
  const { procedures } = await connection.call("ProcedureService/ListProcedures", {});
  return procedures.flatMap(({ procedure, revision }) => {
    if (!procedure) return [];
    // The form's flag is only about GET, so it must not stay set when the method changes to that.
    const reading = isGet(procedure) ? { method: /** @type {const} */ ("HTTP_METHOD_GET") } : { changes: false };
    return [{ settings: { ...toForm(procedure), ...reading }, revision }];
  });
}

/** @param {Form} procedure @param {Int64} revision */
const store = (procedure, revision) =>
  connection.call("ProcedureService/SetProcedure", { requestId: newId(), procedure, revision });

/** Saves a procedure with its key. The procedures of one system share a key. @param {Form} form @param {Int64} revision */
async function save({ apiKey, ...form }, revision) {
  if (!URL.canParse(form.url)) throw new ApiError({ message: common("errorWebAddress") });
  const { origin } = new URL(form.url);
  const pages = await allPages((pageToken) => connection.call("SecretService/ListSecrets", { pageToken }));
  const usable = pages
    .flatMap((page) => page.secrets)
    .filter(({ purpose }) => purpose === "SECRET_PURPOSE_BOT")
    .filter(({ endpointUrl }) => URL.canParse(endpointUrl) && new URL(endpointUrl).origin === origin);
  const known =
    usable.find(({ name, endpointUrl }) => name === form.secretName && form.url.startsWith(endpointUrl)) ??
    usable.find(({ name, endpointUrl }) => name.startsWith("procedures-") && endpointUrl === origin);
  if (!known && !apiKey) throw new ApiError({ message: common("errorFieldRequired", { field: t("apiKey") }) });
  const procedure = {
    ...form,
    titles: filledTexts(form.titles),
    replies: filledTexts(form.replies),
    fields: form.fields.map(cleanField),
    body: isGet(form) ? "" : form.body,
    allowUnverified: form.allowUnverified && !isChange(form),
    secretName: known?.name ?? `procedures-${newId().slice(-8)}`,
  };
  if (apiKey && !known) await storeKey(procedure.secretName, apiKey, origin);
  await store(procedure, revision);
  // A procedure that is refused must not replace a key that is in use.
  if (apiKey && known) await storeKey(known.name, apiKey, known.endpointUrl);
}

/** Returns a field for each language, of which only `shown` is visible. @param {string} name @param {string} label @param {string} shown @param {Partial<import("../../components/forms/draft.js").FieldSpec>} rest */
function translated(name, label, shown, rest) {
  return Object.keys(LANGUAGES).map((tag) => {
    const attributes = { lang: tag, dir: "auto", ...rest.attributes };
    return field([name, tag], label, { ...rest, attributes, when: () => tag === shown });
  });
}

function staffFields() {
  /** @type {import("../../components/forms/draft.js").Option[]} */
  const groups = STAFF_GROUPS.map((group) => [group, t(group)]);
  return [
    field("runBy", t("runBy"), { options: groups }),
    field("vouchedBy", t("vouchedBy"), {
      hint: t("vouchedByHint"),
      options: [["STAFF_GROUP_UNSPECIFIED", t("vouchedByDefault")], ...groups],
    }),
    field("dailyLimit", t("runsPerDay"), {
      kind: "number",
      hint: t("runsPerDayHint"),
      attributes: { min: 1, max: 1000 },
    }),
  ];
}

/** @param {string} shown @param {string[]} accounts @returns {import("../../components/page.js").FieldGroup[]} */
function procedureGroups(shown, accounts) {
  const language = LANGUAGES[shown] ?? shown;
  return [
    {
      title: t("whatFor"),
      text: t("whatForText"),
      fields: [
        ...translated("titles", t("titleIn", { language }), shown, {
          hint: t("titleHint"),
          attributes: { maxlength: LIMITS["bots.Procedure.titles.bytes"] },
        }),
        field("description", t("whenToUse"), { kind: "textarea", hint: t("whenToUseHint"), attributes: { rows: 2 } }),
        field("examples", t("examples"), { kind: "lines", hint: t("examplesHint"), attributes: { rows: 6 } }),
      ],
    },
    {
      title: t("whatToAsk"),
      fields: [fieldsField({ shown, max: LIMITS["bots.Procedure.fields.items"], isProcedure: true })],
    },
    {
      title: t("yourSystem"),
      text: t("yourSystemText"),
      fields: [
        field("url", "URL", {
          kind: "textarea",
          hint: t("procedureUrlHint"),
          attributes: { required: true, rows: 2, dir: "ltr", spellcheck: false },
        }),
        field("method", t("method"), {
          options: METHODS.map((method) => [method, method.replace("HTTP_METHOD_", "")]),
        }),
        keyField(t("procedureKeyHint")),
        field("body", t("body"), {
          kind: "textarea",
          hint: t("bodyHint"),
          attributes: { dir: "ltr", spellcheck: false },
          when: (values) => !isGet(values),
        }),
        field("changes", t("changes"), { kind: "flag", when: isGet }),
        field("allowPrivateHost", shared("allowPrivateHost"), { kind: "flag" }),
      ],
    },
    {
      title: t("whatToReply"),
      text: t("whatToReplyText"),
      fields: translated("replies", t("replyIn", { language }), shown, { kind: "textarea", hint: t("replyHint") }),
    },
    {
      title: t("whoMayUse"),
      text: t("whoMayUseText"),
      fields: [
        field("enabled", t("enableProcedure"), { kind: "flag" }),
        field("allowUnverified", t("allowUnverified"), { kind: "flag", when: (values) => !isChange(values) }),
        field("accounts", t("offeredBy"), {
          kind: "checks",
          hint: t("offeredByHint"),
          options: optionsFor(accounts, accountName),
        }),
        ...staffFields(),
      ],
    },
  ];
}

/** Edits the texts of one language at a time. @param {{initial: Stored, accounts: string[], taken: string[], onSaved: () => void}} props */
function ProcedureForm({ initial, accounts, taken, onSaved }) {
  const [shown, setShown] = useState(consoleLanguage.value);
  const groups = procedureGroups(shown, accounts);
  const isNew = !initial.settings.name;
  const load = async () =>
    (await loadProcedures()).find(({ settings }) => settings.name === initial.settings.name) ?? initial;
  /** @param {Form} form */
  function newName(form) {
    const ids = taken.map((name) => name.replaceAll("_", "-"));
    return deriveId(titleOf({ ...form, titles: filledTexts(form.titles) }), "procedure", ids).replaceAll("-", "_");
  }
  const { draft, submit } = useRevisionDraft({
    groups,
    initial,
    load,
    save: (form, revision) => save({ ...form, name: form.name || newName(form) }, revision),
    onSaved: isNew ? () => navigate(PATH) : onSaved,
  });
  const { titles, replies } = draft.values;
  const hasText = (/** @type {string} */ tag) => !!(titles[tag] || replies[tag]);
  const selector = languageField({ label: t("language"), value: shown, hasText, onChange: setShown });
  const choice = { title: t("languages"), text: t("languagesText"), fields: [selector] };
  return html`<${PageForm} groups=${[choice, ...groups]} draft=${draft} submitLabel=${common("save")}
    canSubmit=${isNew || draft.changes.length > 0} onSubmit=${submit} />`;
}

/** @param {{name?: string, start?: bots.Procedure}} props A new procedure has no `name`, and begins as `start`. */
function ProcedurePage({ name, start }) {
  const query = useQuery(() => Promise.all([loadProcedures(), loadRouting()]), []);
  const stored = query.data?.[0].find(({ settings }) => settings.name === name);
  const initial = start ? { settings: toForm(start), revision: /** @type {Int64} */ ("0") } : stored;
  const title = start ? t("addProcedure") : stored ? titleOf(stored.settings) : "";
  return html`<${Page} title=${title || t("procedures")} parent=${{ href: PATH, title: t("procedures") }}>
    ${whenLoaded(query, ([all, { config }]) =>
      initial
        ? html`<${ProcedureForm} initial=${initial} accounts=${namesIn(config, "channel_account")}
          taken=${all.map(({ settings }) => settings.name)} onSaved=${query.reload} />`
        : html`<${Empty} icon="search" title=${common("noMatches")} />`,
    )}
  <//>`;
}

function Templates() {
  return html`<h3>${t("fromTemplate")}</h3><ul class="channel-kinds" aria-label=${t("fromTemplate")}>${templates().map(
    ({ id, icon: name, procedure }) => html`<li><a class="card" href="${PATH}?new=${id}">
      <span class="tile accent">${icon(name)}</span><strong>${titleOf(procedure)}</strong><span class="muted">${procedure.description}</span>
    </a></li>`,
  )}</ul>`;
}

export function ProcedureList() {
  const query = useQuery(loadProcedures, []);
  /** @param {Stored} stored */
  const toggle = ({ settings, revision }) =>
    store({ ...settings, enabled: !settings.enabled }, revision)
      .catch(toastError)
      .finally(query.reload);
  /** @param {Form} procedure */
  const remove = (procedure) =>
    confirmAction(shared("removeQuestion", { name: titleOf(procedure) }), t("removeText"), common("remove"), () =>
      connection
        .call("ProcedureService/DeleteProcedure", { requestId: newId(), name: procedure.name })
        .then(query.reload),
    );
  /** @param {Form} procedure */
  const access = (procedure) =>
    t(isChange(procedure) ? "accessChange" : procedure.allowUnverified ? "accessAnyone" : "accessVerified");
  const add = html`<${AddButton} label=${t("addProcedure")} onClick=${() => navigate(`${PATH}?new=blank`)} />`;
  return html`<${PageSection} title=${t("procedures")} text=${t("proceduresText")} actions=${add}>
    ${whenLoaded(query, (rows) =>
      list({
        label: t("procedures"),
        rows,
        name: ({ settings }) => titleOf(settings),
        href: ({ settings }) => `${PATH}/${settings.name}`,
        columns: [
          [common("name"), ({ settings }) => titleOf(settings)],
          [shared("status"), ({ settings }) => (settings.enabled ? badge(shared("on"), "ok") : badge(shared("off")))],
          [t("toolEffect"), ({ settings }) => access(settings)],
          [t("offeredBy"), ({ settings }) => settings.accounts.map((id) => accountName(id)).join(", ") || t("allBots")],
        ],
        actions: (row) => [
          { label: t(row.settings.enabled ? "turnOff" : "turnOn"), icon: "power", onSelect: () => toggle(row) },
          { label: common("remove"), icon: "trash-2", onSelect: () => remove(row.settings) },
        ],
        empty: { icon: "list-checks", title: shared("nothingYet") },
      }),
    )}
    <${Templates} />
  <//>`;
}

/** @param {{record?: string}} props */
export function ProcedureEditor({ record }) {
  const templateId = route.value.query.get("new");
  if (record) return html`<${ProcedurePage} name=${record} />`;
  const start = templates().find(({ id }) => id === templateId)?.procedure ?? BLANK_PROCEDURE;
  return html`<${ProcedurePage} start=${start} />`;
}
