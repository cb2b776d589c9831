// What an agent can do about a ticket's channel: move it, send a link to the web chat, or send a template.

import { routeName } from "../../components/transcript/delivery.js";
import { Dialog } from "../../components/dialog.js";
import { Field } from "../../components/forms/field.js";
import { Empty, whenLoaded } from "../../components/states.js";
import { MessageText, plain } from "../../components/text/text.js";
import { toast } from "../../components/toast.js";
import { connection, newId } from "../../lib/api/connection.js";
import { time } from "../../lib/format.js";
import { useQuery } from "../../lib/hooks.js";
import { html, useMemo, useState } from "../../lib/preact.js";
import { filledText, isNumbered, placeholders } from "../../lib/text/templates.js";
import { t } from "./channel-messages.js";
import { accounts, isOut, refreshAccounts } from "./channels.js";
import { obstacle } from "./delivery.js";
import { drained } from "../composer/sending/outbox.js";

/** @typedef {import("../shortcuts.js").Action} Action */
/** `conversationId` is the agent's own conversation, or empty. */
/** @typedef {{target: import("./delivery.js").Target, conversationId: string, delivery?: channels.GetDeliveryResponse, onClose: () => void}} Props */

/** The longest value that fits in 1 KiB in any script. */
const VALUE_CHARACTERS_MAX = 340;

/** @param {channels.Route} route @param {boolean} isSelected @param {() => void} onSelect */
function routeOption(route, isSelected, onSelect) {
  const health = accounts.value.find(({ account }) => account === route.account)?.health;
  const isBlocked = !route.isWidget && !!health && isOut(health);
  return html`<label class="target">
    <input type="radio" name="route" checked=${isSelected} disabled=${isBlocked} onChange=${onSelect} />
    <span class="clip medium">${routeName(route)}</span> <span class="clip grow muted sm">${plain(route.address)}</span>
    ${isBlocked && html` <span class="badge bad">${t(health)}</span>`}
  </label>`;
}

/** The choices are loaded once, so that they hold still. @param {Props} props */
function MoveDialog({ target, conversationId, onClose }) {
  const query = useQuery(async (signal) => {
    const loading = connection.call("DeliveryService/GetDelivery", target, { signal });
    return (await Promise.all([loading, refreshAccounts(signal)]))[0].alternatives;
  }, []);
  const [chosen, setChosen] = useState(/** @type {channels.Route | undefined} */ (undefined));
  const requestId = useMemo(newId, [chosen]);
  async function move() {
    await drained(conversationId);
    await connection.call("DeliveryService/MoveConversation", {
      requestId,
      ...target,
      account: chosen?.account,
      address: chosen?.address,
    });
  }
  /** @param {channels.Route[]} routes */
  const choices = (routes) =>
    routes.length === 0
      ? html`<${Empty} icon="route" tone="neutral" title=${t("noAlternatives")} />`
      : html`<div role="radiogroup" aria-label=${t("channel")}>
        ${routes.map((route) => routeOption(route, route === chosen, () => setChosen(route)))}
      </div>`;
  return html`<${Dialog} title=${t("moveTitle")} description=${t("moveText")} submitLabel=${t("move")} disabled=${!chosen}
    onSubmit=${move} onClose=${onClose}>${whenLoaded(query, choices)}<//>`;
}

/** @param {Props} props */
function LinkDialog({ target, onClose }) {
  const requestId = useMemo(newId, []);
  async function send() {
    const sent = await connection.call("DeliveryService/SendResumeLink", { requestId, ...target });
    toast(t("linkQueued", { channel: sent.channelDisplayName, time: time(sent.expiresWallMs) }));
  }
  return html`<${Dialog} title=${t("linkTitle")} description=${t("linkText")} submitLabel=${t("send")} onSubmit=${send} onClose=${onClose} />`;
}

/** Names a value's field, such as "First name" for `first_name`. @param {import("../../lib/text/templates.js").Placeholder} placeholder */
function valueLabel({ name, part }) {
  if (!isNumbered(name)) return name.charAt(0).toUpperCase() + name.slice(1).replaceAll("_", " ");
  if (part.kind === "header") return t("headerValue", { number: name });
  return part.kind === "button" ? t("buttonValue", { number: part.button }) : t("value", { number: name });
}

/** @param {Props} props */
function TemplateDialog({ target, delivery, onClose }) {
  const [templates] = useState(delivery?.templates ?? []);
  const [{ index, values }, setDraft] = useState({ index: 0, values: /** @type {Map<string, string>} */ (new Map()) });
  const requestId = useMemo(newId, [index, values]);
  const template = templates[index] ?? { name: "", language: "", text: "" };
  const { name, language } = template;
  const send = () =>
    connection.call("DeliveryService/SendTemplate", {
      requestId,
      ...target,
      name,
      language,
      values: Object.fromEntries(values),
    });
  /** @param {import("../../lib/text/templates.js").Placeholder} placeholder */
  function valueField(placeholder) {
    const { key } = placeholder;
    return html`<${Field} key=${key} label=${valueLabel(placeholder)} value=${values.get(key) ?? ""} required dir="auto"
      maxlength=${VALUE_CHARACTERS_MAX} autocomplete="off"
      onInput=${(/** @type {{currentTarget: HTMLInputElement}} */ event) => setDraft({ index, values: new Map(values).set(key, event.currentTarget.value) })} />`;
  }
  return html`<${Dialog} title=${t("sendTemplate")} description=${t("templateText")} submitLabel=${t("send")} onSubmit=${send} onClose=${onClose}>
    <${Field} as="select" label=${t("template")} value=${index}
      onChange=${(/** @type {{currentTarget: HTMLSelectElement}} */ event) => setDraft({ index: event.currentTarget.selectedIndex, values: new Map() })}>
      ${templates.map((choice, at) => html`<option value=${at}>${choice.name} · ${choice.language}</option>`)}
    <//>
    ${placeholders(template).map(valueField)}
    <div class="template-preview" role="group" aria-label=${t("preview")}><${MessageText} text=${filledText(template, values)} lang=${language.replace("_", "-")} /></div>
  <//>`;
}

/** @type {Record<string, (props: Props) => import("../../lib/preact.js").Children>} */
const DIALOGS = { move: MoveDialog, link: LinkDialog, template: TemplateDialog };

/** Shows the dialog that one of `channelActions` has opened, or nothing. @param {Props & {name: string}} props */
export function ChannelDialog({ name, ...props }) {
  const Current = DIALOGS[name];
  return Current ? html`<${Current} ...${props} />` : null;
}

/**
 * Returns the actions for the ticket's menu, and those that get around the channel's current problem.
 * @param {string} customer @param {boolean} mayLink True if there is an open conversation that the customer is not in.
 * @param {channels.GetDeliveryResponse | undefined} delivery @param {(name: string) => void} open Opens a dialog.
 */
export function channelActions(customer, mayLink, delivery, open) {
  /** @param {unknown} isOffered @param {string} name @param {Action["icon"]} icon @param {string} label @returns {Action[]} */
  const action = (isOffered, name, icon, label) => (isOffered ? [{ label, icon, onSelect: () => open(name) }] : []);
  // Without a delivery, the alternatives are not known until the dialog loads them.
  const mayMove = delivery
    ? delivery.alternatives.length > 0
    : customer && !customer.startsWith("anonymous:") && accounts.value.some(({ adapter }) => adapter);
  const move = action(mayMove, "move", "route", t("moveTitle"));
  const template = action(delivery?.templates.length, "template", "file-text", t("sendTemplate"));
  const link = action(mayLink, "link", "link", t("linkTitle"));
  const isLimited = obstacle(delivery) === "windowClosed" || obstacle(delivery) === "quotaUsed";
  return { menu: [...move, ...template, ...link], remedies: [...(isLimited ? template : []), ...move] };
}
