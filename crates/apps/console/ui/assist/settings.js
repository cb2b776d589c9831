// The settings section for the model endpoints and the features of agent assist.

import { Dialog } from "../components/dialog.js";
import { field, valueAt } from "../components/forms/draft.js";
import { Checkbox } from "../components/forms/field.js";
import { confirmAction, showDialog, showForm } from "../components/forms/form-dialogs.js";
import { icon } from "../components/icon.js";
import { allPages, badge, list } from "../components/list.js";
import { t as common } from "../components/messages.js";
import { AddButton, PageSection, Panel } from "../components/page.js";
import { whenLoaded } from "../components/states.js";
import { toast, toastError } from "../components/toast.js";
import { connection, newId } from "../lib/api/connection.js";
import { useAction, useQuery } from "../lib/hooks.js";
import { optionsFor, siteName } from "../lib/names.js";
import { html } from "../lib/preact.js";
import { t as shared } from "../settings/messages.js";
import { loadRouting, namesIn } from "../settings/routing/config.js";
import { t } from "./messages.js";
import { MODEL_CALL } from "./options.js";

/** @typedef {Awaited<ReturnType<typeof load>> & {reload: () => void}} Stored */

const FEATURES = /** @type {const} */ (["suggestions", "summaries", "translation"]);

/** @param {AbortSignal} signal */
async function load(signal) {
  const [settings, secrets, routing] = await Promise.all([
    connection.call("AssistService/GetAssistSettings", {}, { signal }),
    allPages((pageToken) => connection.call("SecretService/ListSecrets", { pageToken }, { signal })),
    loadRouting(),
  ]);
  return {
    ...settings,
    secretNames: secrets.flatMap((page) => page.secrets).map(({ name }) => name),
    sites: namesIn(routing.config, "site"),
  };
}

/** @param {Stored} stored @param {Partial<assist.GetAssistSettingsResponse>} change */
function save({ endpoints, features, revision, reload }, change) {
  return connection
    .call("AssistService/SetAssistSettings", { requestId: newId(), endpoints, features, revision, ...change })
    .finally(reload);
}

/** Edits the endpoint at an index, or adds one after the last. @param {Stored} stored @param {number} at */
function editEndpoint(stored, at) {
  const existing = stored.endpoints[at];
  const blank = { name: "", url: "", secretName: "", chatModel: "", embeddingModel: "", sites: [], replyTokensMax: 0 };
  const noAudio = { speechModel: "", speechVoice: "", transcriptionModel: "" };
  showForm({
    title: t(existing ? "editEndpoint" : "addEndpoint"),
    initial: { ...blank, ...noAudio, allowPrivateHost: false, ...existing, key: "" },
    fields: [
      field("name", shared("name"), { attributes: { required: true, pattern: "[A-Za-z0-9_\\-]{1,64}" } }),
      field("url", t("baseUrl"), {
        attributes: { type: "url", required: true, placeholder: "https://llm.example.com/v1" },
      }),
      field("allowPrivateHost", shared("allowPrivateHost"), { kind: "flag" }),
      field("key", t("apiKey"), {
        hint: t("apiKeyHint"),
        attributes: { type: "password", autocomplete: "new-password" },
      }),
      field("chatModel", t("chatModel"), { hint: t("chatModelHint") }),
      field("embeddingModel", t("embeddingModel"), { hint: t("embeddingModelHint") }),
      field("speechModel", t("speechModel"), { hint: t("speechModelHint") }),
      field("speechVoice", t("speechVoice"), { when: (endpoint) => !!valueAt(endpoint, ["speechModel"]) }),
      field("transcriptionModel", t("transcriptionModel"), { hint: t("transcriptionModelHint") }),
      field("replyTokensMax", t("replyTokens"), {
        kind: "number",
        hint: t("replyTokensHint"),
        attributes: { min: 0, max: 100_000 },
      }),
      field("sites", t("sites"), {
        kind: "checks",
        hint: t("sitesHint"),
        options: optionsFor(new Set([...stored.sites, ...(existing?.sites ?? [])]), siteName),
      }),
    ],
    async submit({ key = "", ...endpoint }) {
      const value = key.trim();
      // The endpoint is saved first, so that a refused one cannot replace another endpoint's key.
      if (value) endpoint.secretName ||= `model-${endpoint.name}`;
      // A stored key belongs to one address, so another address needs another secret.
      if (value && endpoint.url !== existing?.url && stored.secretNames.includes(endpoint.secretName ?? ""))
        endpoint.secretName = `model-${endpoint.name}-${newId().slice(0, 8)}`;
      await save(stored, { endpoints: stored.endpoints.toSpliced(at, 1, endpoint) });
      if (!value) return;
      await connection
        .call("SecretService/SetSecret", {
          requestId: newId(),
          name: endpoint.secretName,
          value,
          purpose: "SECRET_PURPOSE_MODEL",
          endpointUrl: endpoint.url,
        })
        .then(stored.reload, toastError);
    },
  });
}

/** @param {{name: string, onClose: () => void}} props */
function TestDialog({ name, onClose }) {
  const query = useQuery(
    (signal) => connection.call("AssistService/TestModelEndpoint", { name }, { ...MODEL_CALL, signal }),
    [name],
  );
  return html`<${Dialog} title=${t("testOf", { name })} onClose=${onClose}>
    ${whenLoaded(query, ({ results }) =>
      results.map(
        ({ model, durationMs, error }) => html`<div class="banner ${error ? "bad" : "ok"}" role="status">
          ${icon(error ? "circle-alert" : "circle-check")}<p class="grow wrap">${t(error ? "testFailed" : "testPassed", { model, durationMs, error })}</p>
        </div>`,
      ),
    )}
  <//>`;
}

/** @param {assist.ModelEndpoint} endpoint */
const modelsOf = ({ chatModel, embeddingModel, speechModel, transcriptionModel }) =>
  [chatModel, embeddingModel, speechModel, transcriptionModel].filter(Boolean);

/** @param {Stored} stored */
function endpointList(stored) {
  const { endpoints, secretNames } = stored;
  /** @param {number} at @param {string} name */
  const remove = (at, name) =>
    confirmAction(shared("removeQuestion", { name }), t("removeText"), common("remove"), () =>
      save(stored, { endpoints: endpoints.toSpliced(at, 1) }),
    );
  /** @param {number} at @param {assist.ModelEndpoint} endpoint */
  const moveUp = (at, endpoint) =>
    save(stored, { endpoints: endpoints.toSpliced(at, 1).toSpliced(at - 1, 0, endpoint) }).catch(toastError);
  return list({
    label: t("endpoints"),
    rows: endpoints.map((endpoint, at) => ({ endpoint, at, ...endpoint })),
    name: ({ name }) => name,
    columns: [
      [shared("name"), ({ name }) => name],
      [t("baseUrl"), ({ url }) => url],
      [t("models"), ({ endpoint }) => modelsOf(endpoint).join(", ")],
      [t("sites"), ({ sites }) => sites.map(siteName).join(", ")],
      [
        t("apiKey"),
        ({ secretName: name }) =>
          name && (secretNames.includes(name) ? badge(t("keyStored"), "ok") : badge(t("keyMissing"), "bad")),
      ],
    ],
    actions: ({ endpoint, at, name }) => [
      {
        label: t("test"),
        icon: "flask-conical",
        onSelect: () => showDialog((onClose) => html`<${TestDialog} name=${name} onClose=${onClose} />`),
      },
      { label: shared("edit"), icon: "pencil", onSelect: () => editEndpoint(stored, at) },
      at > 0 && { label: t("tryEarlier"), icon: "arrow-up", onSelect: () => moveUp(at, endpoint) },
      { label: common("remove"), icon: "trash-2", onSelect: () => remove(at, name) },
    ],
    empty: { icon: "server", title: shared("nothingYet"), text: t("noEndpoints") },
  });
}

/** @param {{stored: Stored}} props */
function Features({ stored }) {
  const features = { suggestions: false, summaries: false, translation: false, ...stored.features };
  const action = useAction();
  /** The box changes once the cluster has stored the change. @param {typeof FEATURES[number]} name */
  const toggle = (name) => (/** @type {Event} */ event) => {
    event.preventDefault();
    void action.run(() =>
      save(stored, { features: { ...features, [name]: !features[name] } }).then(
        () => toast(common("saved")),
        toastError,
      ),
    );
  };
  return html`<${Panel} title=${t("assist")} text=${t("assistText")}>
    ${FEATURES.map((name) => html`<${Checkbox} key=${name} label=${t(name)} checked=${features[name]} onClick=${toggle(name)} />`)}
  <//>`;
}

export function Models() {
  const query = useQuery(load, []);
  const stored = query.data && { ...query.data, reload: query.reload };
  const add =
    stored &&
    html`<${AddButton} label=${t("addEndpoint")} onClick=${() => editEndpoint(stored, stored.endpoints.length)} />`;
  return html`<${PageSection} title=${t("title")} text=${t("intro")} actions=${add}>
    ${whenLoaded(query, () => stored && html`<div class="stack">${endpointList(stored)}<${Features} stored=${stored} /></div>`)}
  <//>`;
}
