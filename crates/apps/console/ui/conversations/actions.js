// A supervisor's actions on a conversation. Each is confirmed with its consequence and a reason for the audit log.

import { me } from "../app/session.js";
import { Dialog, ReasonField } from "../components/dialog.js";
import { icon } from "../components/icon.js";
import { Menu } from "../components/menu.js";
import { toast } from "../components/toast.js";
import { takeOver } from "../desk/index.js";
import { connection, newId } from "../lib/connection.js";
import { html, useState } from "../lib/preact.js";
import { t } from "./messages.js";
import { customerName, isLive, isWaiting } from "./summary.js";
import { AgentFields, TransferFields } from "./targets.js";

/**
 * @typedef {object} Action
 * @property {"takeOver" | "assign" | "transfer" | "requeue" | "release" | "close"} name The prefix of its texts.
 * @property {import("../components/icon.js").IconName} icon
 * @property {(conversation: api.ConversationSummary) => boolean} applies
 * @property {(props: {conversation: api.ConversationSummary}) => import("../lib/preact.js").Children} [Fields]
 * @property {(request: {conversationId: string, requestId: string, reason: string}, values: Record<string, string>) => Promise<unknown>} run
 */

/** @param {api.ConversationSummary} conversation */
const isMovable = (conversation) => isLive(conversation) && !conversation.quarantined;

/** The first action that applies gets a button, and the others go into a menu. @type {Action[]} */
const ACTIONS = [
  {
    name: "release",
    icon: "shield-check",
    applies: ({ quarantined }) => quarantined,
    run: (request) => connection.call("SupervisorService/UnquarantineConversation", request),
  },
  {
    name: "assign",
    icon: "user-plus",
    applies: (conversation) => isMovable(conversation) && isWaiting(conversation),
    Fields: AgentFields,
    run: (request, { toAgent, wait }) => connection.call("SupervisorService/AssignConversation", { ...request, agent: toAgent, wait: !!wait }),
  },
  {
    name: "takeOver",
    icon: "hand",
    applies: (conversation) => isMovable(conversation) && !!me().agent && conversation.agent !== me().agent,
    run: ({ conversationId, reason }) => takeOver(conversationId, reason),
  },
  {
    name: "transfer",
    icon: "arrow-right-left",
    applies: isMovable,
    Fields: TransferFields,
    run: (request, { toQueue, toAgent, toSite, wait }) =>
      connection.call("SupervisorService/TransferConversation", { ...request, toQueue, toAgent, toSite, wait: !!wait }),
  },
  {
    name: "requeue",
    icon: "rotate-ccw",
    applies: (conversation) => isMovable(conversation) && !!conversation.agent,
    run: (request) => connection.call("SupervisorService/RequeueConversation", request),
  },
  {
    name: "close",
    icon: "circle-x",
    applies: isLive,
    run: (request) => connection.call("SupervisorService/EndConversation", request),
  },
];

/** @param {{action: Action, conversation: api.ConversationSummary, onDone: () => void, onClose: () => void}} props */
function ActionDialog({ action: { name, Fields, run }, conversation, onDone, onClose }) {
  const { conversationId, queue } = conversation;
  /** @param {Record<string, string>} values */
  async function submit(values) {
    await run({ conversationId, requestId: newId(), reason: values.reason ?? "" }, values);
    toast(t(`${name}Done`));
    onDone();
  }
  return html`<${Dialog} title=${t(`${name}Title`)} description=${t(`${name}Text`, { customer: customerName(conversation), queue })}
    submitLabel=${t(name)} danger=${name === "close"} onSubmit=${submit} onClose=${onClose}>
    ${Fields && html`<${Fields} conversation=${conversation} />`}
    <${ReasonField} />
  <//>`;
}

/** @param {{conversation: api.ConversationSummary, onDone: () => void}} props */
export function Actions({ conversation, onDone }) {
  const [chosen, choose] = useState(/** @type {Action | undefined} */ (undefined));
  const [first, ...others] = ACTIONS.filter(({ applies }) => applies(conversation));
  const items = others.map((action) => ({ label: t(action.name), icon: action.icon, onSelect: () => choose(action) }));
  return html`${first && html`<button type="button" class="btn" onClick=${() => choose(first)}>${icon(first.icon)}${t(first.name)}</button>`}
    ${items.length > 0 && html`<${Menu} class="btn square ghost" label=${t("moreActions")} items=${items}>${icon("ellipsis")}<//>`}
    ${chosen && html`<${ActionDialog} action=${chosen} conversation=${conversation} onDone=${onDone} onClose=${() => choose(undefined)} />`}`;
}
