// Adds a channel: first the choice of its kind, and then one form.

import { navigate } from "../../app/router.js";
import { field, useDraft } from "../../components/forms/draft.js";
import { icon } from "../../components/icon.js";
import { Page, PageForm } from "../../components/page.js";
import { whenLoaded } from "../../components/states.js";
import { connection, newId } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { html, useRef } from "../../lib/preact.js";
import { t as shared } from "../messages.js";
import { loadRouting } from "../routing/config.js";
import { t as routing } from "../routing/messages.js";
import { saveRouting } from "../routing/save.js";
import { WidgetForm } from "../widgets.js";
import { PATH, channelPath, defaultQueue, ensureAccount, isOfKind, queueField, typeName } from "./accounts.js";
import { EmailForm } from "./email.js";
import { fromForm, optionFields, toForm } from "./form.js";
import { t } from "./messages.js";

/** @typedef {{kind: string, title: string, text: string, symbol: import("../../components/icon.js").IconName}} Choice */

/** @param {string} account */
const open = (account) => navigate(channelPath(account));

async function loadChoices() {
  const [{ config }, { adapters }] = await Promise.all([
    loadRouting(),
    connection.call("ChannelService/ListAdapters", {}),
  ]);
  return { config, messengers: adapters.filter(({ name }) => !["email", "graph"].includes(name)) };
}

/** @param {channels.AdapterInfo[]} messengers @returns {Choice[]} */
function choices(messengers) {
  /** @type {Choice[]} */
  const connected = messengers.map(({ name, experimental }) => ({
    kind: name,
    title: experimental ? t("experimental", { name: typeName(name) }) : typeName(name),
    text: t(name === "custom" ? "addCustomText" : "addMessengerText"),
    symbol: name === "custom" ? "plug" : "message-circle",
  }));
  return [
    { kind: "email", title: typeName("email"), text: t("addEmailText"), symbol: "mail" },
    { kind: "chat", title: typeName("web"), text: t("addChatText"), symbol: "message-square" },
    ...connected,
    { kind: "app", title: typeName("app"), text: t("addAppText"), symbol: "smartphone" },
    { kind: "voice", title: typeName("voice"), text: t("addVoiceText"), symbol: "phone" },
  ];
}

/** @param {string} account @param {import("./form.js").Form} form */
async function connect(account, form) {
  const { revision } = await connection.call("ChannelService/GetChannel", { account });
  await connection.call("ChannelService/SetChannel", {
    requestId: newId(),
    account,
    settings: fromForm(form),
    revision,
  });
}

/** Returns the account in which an import has put a messenger's tickets, if it is not connected yet. @param {string} kind */
async function unconnectedAccount(kind) {
  const { channels } = await connection.call("ChannelService/ListChannels", {});
  return channels.find(({ adapter, channel }) => !adapter && isOfKind(channel, kind))?.account;
}

/** The form for a messenger, or for a channel that needs no provider. @param {{kind: string, config: unknown, adapter?: channels.AdapterInfo}} props */
function OtherForm({ kind, config, adapter }) {
  const name = field("displayName", shared("name"), { attributes: { required: true, maxlength: 40 } });
  const privateHost = field("allowPrivateHost", shared("allowPrivateHost"), { kind: "flag" });
  const groups = [
    { title: shared("details"), fields: [name, queueField(config, routing("queue"))] },
    {
      title: t("connection"),
      text: t("secretsText"),
      fields: adapter ? [...optionFields(adapter, []), privateHost] : [],
    },
  ];
  const draft = useDraft(
    { ...toForm(), adapter: kind, displayName: typeName(kind), queue: defaultQueue(config) },
    groups.flatMap((group) => group.fields),
  );
  // If it is unknown whether the provider's settings were stored, the next attempt continues with the same account.
  const created = useRef("");
  /** Removes the account of refused settings, so that leaving the form leaves nothing behind. @param {{reason: string}} error */
  async function undo(error) {
    if (!["NETWORK", "OUTCOME_UNKNOWN"].includes(error.reason)) {
      // The refusal is what the user needs to see, even if this fails too.
      await saveRouting(() => [{ path: ["channel_account", created.current], value: undefined }]).catch(() => {});
    }
    throw error;
  }
  async function submit() {
    const { queue, ...form } = draft.values;
    const imported = adapter && !created.current ? await unconnectedAccount(kind) : undefined;
    const account = await ensureAccount({ kind, account: imported ?? created.current, name: form.displayName, queue });
    if (!imported) created.current = account;
    if (adapter) await connect(account, form).catch((error) => (imported ? Promise.reject(error) : undo(error)));
    open(account);
  }
  return html`<${PageForm} groups=${groups} draft=${draft} canSubmit=${true} submitLabel=${t("addThisChannel")} onSubmit=${submit} />`;
}

/** @param {{kind: string}} props `kind` is empty until the user has chosen. */
export function AddChannel({ kind }) {
  const query = useQuery(loadChoices, []);
  /** @param {Awaited<ReturnType<typeof loadChoices>>} loaded */
  function content({ config, messengers }) {
    if (kind === "email") return html`<${EmailForm} onDone=${open} />`;
    if (kind === "chat") return html`<${WidgetForm} onDone=${open} />`;
    const all = choices(messengers);
    if (all.some((choice) => choice.kind === kind))
      return html`<${OtherForm} kind=${kind} config=${config} adapter=${messengers.find(({ name }) => name === kind)} />`;
    return html`<ul class="channel-kinds">${all.map(
      (choice) => html`<li><a class="card" href="${PATH}?new=${choice.kind}">
        <span class="tile accent">${icon(choice.symbol)}</span><b>${choice.title}</b><span class="muted sm">${choice.text}</span>
      </a></li>`,
    )}</ul>`;
  }
  return html`<${Page} title=${t("addChannel")} parent=${{ href: PATH, title: t("channels") }}>${whenLoaded(query, content)}<//>`;
}
