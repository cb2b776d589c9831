// A supervisor's actions on a conversation. Each is confirmed with its consequence and a reason for the audit log.

import { hasRole, me } from "../../app/session.js";
import { Dialog, ReasonField } from "../../components/dialog.js";
import { Checkbox } from "../../components/forms/field.js";
import { showDialog } from "../../components/forms/form-dialogs.js";
import { toast } from "../../components/toast.js";
import { TargetPicker, explainedForSite } from "../directory.js";
import { takeOver } from "../agent/actions.js";
import { explained } from "../agent/session.js";
import { connection, newId } from "../../lib/api/connection.js";
import { queueName } from "../../lib/names.js";
import { html, useState } from "../../lib/preact.js";
import { reviewAction } from "../../quality/start.js";
import { t } from "./messages.js";
import { customerName, isLive, isWaiting } from "./summary.js";

/** @typedef {"queue" | "agent" | "site"} Kind */
/** @typedef {{kind: Kind, target?: import("../directory.js").Target}} Destination */
/** @typedef {Partial<Record<Kind, string>> & {wait: boolean}} Choice */

/**
 * @typedef {object} Action
 * @property {"takeOver" | "assign" | "transfer" | "requeue" | "release" | "handOff" | "close"} name The prefix of its texts.
 * @property {import("../../components/icon.js").IconName} icon
 * @property {(conversation: api.ConversationSummary, hasTicket: boolean) => boolean} applies
 * @property {Kind[]} [kinds] The kinds of destination, if it needs one.
 * @property {(request: {conversationId: string, requestId: string, reason: string}, to: Choice) => Promise<unknown>} run
 */

/** @param {api.ConversationSummary} conversation */
const isWithBot = ({ state }) => state === "CONVERSATION_STATE_BOT";
/** @param {api.ConversationSummary} conversation */
const isMovable = (conversation) => isLive(conversation) && !conversation.quarantined && !isWithBot(conversation);

/** The status and the assignee of a ticket decide about its mails and messages. @type {Action["applies"]} */
const isDirect = ({ asynchronous }, hasTicket) => !asynchronous || !hasTicket;

/** @type {Action[]} */
const ACTIONS = [
  {
    name: "release",
    icon: "shield-check",
    applies: ({ quarantined }) => quarantined,
    run: (request) => connection.call("SupervisorService/UnquarantineConversation", request),
  },
  {
    name: "handOff",
    icon: "users",
    applies: (conversation) => isWithBot(conversation) && !conversation.quarantined,
    run: ({ conversationId }) => connection.call("BotService/HandOffConversation", { conversationId }),
  },
  {
    name: "assign",
    icon: "user-plus",
    applies: (conversation, hasTicket) => isMovable(conversation) && isWaiting(conversation) && !hasTicket,
    kinds: ["agent"],
    run: (request, { agent, wait }) =>
      connection.call("SupervisorService/AssignConversation", { ...request, agent, wait }),
  },
  {
    name: "takeOver",
    icon: "hand",
    applies: (conversation, hasTicket) =>
      isMovable(conversation) && isDirect(conversation, hasTicket) && !!me().agent && conversation.agent !== me().agent,
    run: ({ conversationId, reason }) => takeOver(conversationId, reason),
  },
  {
    name: "transfer",
    icon: "arrow-right-left",
    applies: isMovable,
    kinds: ["queue", "agent", "site"],
    run: (request, { queue, agent, site, wait }) =>
      connection.call("SupervisorService/TransferConversation", {
        ...request,
        toQueue: queue,
        toAgent: agent,
        toSite: site,
        wait,
      }),
  },
  {
    name: "requeue",
    icon: "rotate-ccw",
    applies: (conversation, hasTicket) =>
      isMovable(conversation) && isDirect(conversation, hasTicket) && !!conversation.agent,
    run: (request) => connection.call("SupervisorService/RequeueConversation", request),
  },
  {
    name: "close",
    icon: "circle-x",
    applies: (conversation, hasTicket) => isLive(conversation) && isDirect(conversation, hasTicket),
    run: (request) => connection.call("SupervisorService/EndConversation", request),
  },
];

/**
 * Also adds the form field `wait`, unless the destination is a site.
 * @param {{kinds: Kind[], queue: string, destination: Destination, onChange: (destination: Destination) => void}} props
 */
function DestinationFields({ kinds, queue, destination: { kind, target }, onChange }) {
  return html`${
    kinds.length > 1 &&
    html`<div class="segments" role="group" aria-label=${t("transferTo")}>
      ${kinds.map(
        (
          name,
        ) => html`<button type="button" key=${name} aria-pressed=${name === kind} onClick=${() => onChange({ kind: name })}>
          ${t(name)}
        </button>`,
      )}
    </div>`
  }
    <${TargetPicker} key=${kind} kind=${kind} queue=${kind === "queue" ? "" : queue} selected=${target}
      onSelect=${(/** @type {Destination["target"]} */ target) => onChange({ kind, target })} />
    ${kind !== "site" && html`<${Checkbox} key="wait-${kind}" name="wait" label=${t(kind === "agent" ? "waitForAgent" : "waitForQueue")} />`}`;
}

/** @param {{action: Action, conversation: api.ConversationSummary, onDone: () => void, onClose: () => void}} props */
function ActionDialog({ action: { name, kinds, run }, conversation, onDone, onClose }) {
  const { conversationId, queue } = conversation;
  const [destination, setDestination] = useState(/** @type {Destination} */ ({ kind: kinds?.[0] ?? "queue" }));
  /** @param {Record<string, string>} values */
  async function submit({ reason = "", wait }) {
    const to = { [destination.kind]: destination.target?.id, wait: !!wait };
    const site = destination.kind === "site" ? destination.target : undefined;
    await run({ conversationId, requestId: newId(), reason }, to).catch((error) =>
      Promise.reject(explainedForSite(explained(error), site)),
    );
    toast(t(`${name}Done`));
    onDone();
  }
  return html`<${Dialog} title=${t(`${name}Title`)} description=${t(`${name}Text`, { customer: customerName(conversation), queue: queueName(queue) })}
    submitLabel=${t(name)} danger=${name === "close"} disabled=${kinds && !destination.target} onSubmit=${submit} onClose=${onClose}>
    ${kinds && html`<${DestinationFields} kinds=${kinds} queue=${queue} destination=${destination} onChange=${setDestination} />`}
    ${name !== "handOff" && html`<${ReasonField} hint=${t("reasonHint")} />`}
  <//>`;
}

/**
 * Returns the actions for the bar above a watched conversation.
 * @param {import("../ticket/page.js").Item} item @returns {(import("../thread/header.js").Action | false)[]}
 */
export function supervisorActions({ ticket, watched }) {
  if (!watched || !hasRole("ROLE_SUPERVISOR")) return [];
  const { conversation, reload } = watched;
  /** @param {Action} action */
  const ask = (action) =>
    showDialog(
      (onClose) =>
        html`<${ActionDialog} action=${action} conversation=${conversation} onDone=${reload} onClose=${onClose} />`,
    );
  const actions = ACTIONS.filter(({ applies }) => applies(conversation, !!ticket)).map((action) => ({
    label: t(action.name),
    icon: action.icon,
    isButton: ["release", "handOff", isWaiting(conversation) ? "assign" : "takeOver"].includes(action.name),
    onSelect: () => ask(action),
  }));
  return [...actions, reviewAction(conversation)];
}
