// The control for a bot's MCP servers, and for the tools that it may use on each.

import { Dialog } from "../../components/dialog.js";
import { field } from "../../components/forms/draft.js";
import { Checkbox, Field, Select } from "../../components/forms/field.js";
import { showDialog, showForm } from "../../components/forms/form-dialogs.js";
import { icon } from "../../components/icon.js";
import { t as common } from "../../components/messages.js";
import { whenLoaded } from "../../components/states.js";
import { plain } from "../../components/text/text.js";
import { connection, newId } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { language, stripBidiControls } from "../../lib/i18n.js";
import { html, useState } from "../../lib/preact.js";
import { LIMITS } from "../../lib/server.js";
import { t as shared } from "../messages.js";
import { t } from "./messages.js";
import { keyField, storeKey } from "./secrets.js";

/** @typedef {(server: bots.McpServer) => void} OnDone */

const SERVERS_MAX = LIMITS["bots.Bot.mcp_servers.items"];
const TOOLS_MAX = LIMITS["bots.McpServer.tools.items"];
const LABEL_LENGTH_MAX = 40;
const ACCESS = {
  accessChange: { readOnly: false, allowUnverified: false },
  accessVerified: { readOnly: true, allowUnverified: false },
  accessAnyone: { readOnly: true, allowUnverified: true },
};
const LEVELS = /** @type {(keyof typeof ACCESS)[]} */ (Object.keys(ACCESS));

/** @param {bots.AllowedTool} tool */
function levelOf({ readOnly, allowUnverified }) {
  if (!readOnly) return "accessChange";
  return allowUnverified ? "accessAnyone" : "accessVerified";
}

/** @param {bots.McpServer} server @param {AbortSignal} [signal] */
const listTools = (server, signal) =>
  connection.call("BotService/ListMcpTools", { server }, { signal, timeoutMs: 15_000, patienceMs: 0 });

/** @param {{tool: bots.McpTool, allowed?: bots.AllowedTool, isFull: boolean, onChange: (allowed?: bots.AllowedTool) => void}} props */
function ToolCard({ tool: { name, title, description }, allowed, isFull, onChange }) {
  const initial = { name, label: title.trim().slice(0, LABEL_LENGTH_MAX), ...ACCESS.accessChange };
  return html`<div class="bot-field fields" role="group" aria-label=${name}>
    <${Checkbox} label=${stripBidiControls(title || name)} checked=${!!allowed} disabled=${isFull && !allowed}
      onChange=${() => onChange(allowed ? undefined : initial)} />
    ${description && html`<p class="full muted sm wrap">${plain(description)}</p>`}
    ${
      allowed &&
      html`<${Select} label=${t("toolEffect")} value=${levelOf(allowed)} options=${LEVELS.map((level) => [level, t(level)])}
          onChange=${(/** @type {keyof typeof ACCESS} */ level) => onChange({ ...allowed, ...ACCESS[level] })} />
        <${Field} label=${t("shownTitle")} maxlength=${LABEL_LENGTH_MAX} dir="auto" placeholder=${name} value=${allowed.label}
          onInput=${(/** @type {{currentTarget: HTMLInputElement}} */ event) => onChange({ ...allowed, label: event.currentTarget.value })} />`
    }
  </div>`;
}

/** @param {{server: bots.McpServer, onDone: OnDone, onClose: () => void}} props */
function ToolsDialog({ server, onDone, onClose }) {
  const [allowed, setAllowed] = useState(server.tools);
  const query = useQuery((signal) => listTools(server, signal), []);
  /** @param {bots.McpTool[]} offered */
  function cards(offered) {
    const missing = server.tools
      .filter(({ name }) => !offered.some((tool) => tool.name === name))
      .map(({ name, label }) => ({ name, title: label, description: t("toolMissing") }));
    const tools = [...missing, ...offered];
    if (tools.length === 0) return html`<p class="muted">${t("noTools")}</p>`;
    return tools.map((tool) => {
      const others = allowed.filter(({ name }) => name !== tool.name);
      return html`<${ToolCard} key=${tool.name} tool=${tool} allowed=${allowed.find(({ name }) => name === tool.name)}
        isFull=${allowed.length >= TOOLS_MAX} onChange=${(/** @type {bots.AllowedTool | undefined} */ next) => setAllowed(next ? [...others, next] : others)} />`;
    });
  }
  const submit = async () =>
    onDone({ ...server, tools: allowed.map((tool) => ({ ...tool, label: tool.label.trim() })) });
  return html`<${Dialog} wide title=${t("chooseTools")} description=${t("chooseToolsText")} submitLabel=${t("done")}
    disabled=${!query.data} onSubmit=${submit} onClose=${onClose}>${whenLoaded(query, ({ tools }) => cards(tools))}<//>`;
}

/** @param {bots.McpServer} server @param {OnDone} onDone */
function chooseTools(server, onDone) {
  showDialog((onClose) => html`<${ToolsDialog} server=${server} onDone=${onDone} onClose=${onClose} />`);
}

/** Asks for a server's address and key, checks them, and continues with its tools. @param {bots.McpServer | undefined} existing @param {OnDone} onDone */
function connect(existing, onDone) {
  // A new name leaves the key that the saved bot uses alone.
  const newName = `mcp-${newId().slice(-8)}`;
  showForm({
    title: t("mcpServer"),
    description: t("mcpServerText"),
    submitLabel: t("connect"),
    initial: { url: "", secretName: "", allowPrivateHost: false, tools: [], ...existing, apiKey: "" },
    fields: [
      field("url", "URL", {
        attributes: { type: "url", required: true, placeholder: "https://tools.example.com/mcp" },
      }),
      field("allowPrivateHost", shared("allowPrivateHost"), { kind: "flag" }),
      keyField(t(existing?.secretName ? "keyKeptHint" : "keyOptionalHint")),
    ],
    async submit({ apiKey, ...server }) {
      if (server.url !== existing?.url) server.secretName = "";
      if (apiKey) {
        await storeKey(newName, apiKey, server.url);
        server.secretName = newName;
      }
      await listTools(server);
      chooseTools(server, onDone);
    },
  });
}

/** @param {import("../../components/forms/form-controls.js").ControlProps<bots.McpServer[]>} props */
function Servers({ spec, value: servers, onChange }) {
  /** @param {bots.McpServer} server @param {number} at */
  function row(server, at) {
    const replace = (/** @type {bots.McpServer} */ next) => onChange(servers.with(at, next));
    const names = new Intl.ListFormat(language.value).format(server.tools.map(({ name, label }) => label || name));
    return html`<div class="bot-field" role="group" aria-label=${server.url}>
      <p class="medium wrap">${plain(server.url)}</p>
      <p class="muted sm wrap">${plain(names || t("noneAllowed"))}</p>
      <div class="row">
        <button type="button" class="btn small" onClick=${() => chooseTools(server, replace)}>${t("chooseTools")}</button>
        <button type="button" class="btn small" onClick=${() => connect(server, replace)}>${t("changeConnection")}</button>
        <button type="button" class="btn small ghost end" onClick=${() => onChange(servers.toSpliced(at, 1))}>
          ${icon("trash-2")}${common("remove")}
        </button>
      </div>
    </div>`;
  }
  return html`<fieldset>
    <legend>${spec.label}</legend>
    ${servers.map(row)}
    <div><button type="button" class="btn small" disabled=${servers.length >= SERVERS_MAX}
      onClick=${() => connect(undefined, (added) => onChange([...servers, added]))}>${icon("plus")}${t("addServer")}</button></div>
    <small class="muted sm">${t("mcpHint")}</small>
  </fieldset>`;
}

/** @param {(values: unknown) => boolean} when */
export const serversField = (when) => field("mcpServers", t("mcpServers"), { kind: "rows", Control: Servers, when });
