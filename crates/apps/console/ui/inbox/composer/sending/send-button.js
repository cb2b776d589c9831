// The button that sends, and the other ways to send: resolve, wait for the customer, or snooze.

import { icon } from "../../../components/icon.js";
import { Menu } from "../../../components/menu.js";
import { ariaKeys, keyNames } from "../../../lib/keys.js";
import { html } from "../../../lib/preact.js";
import { storedSignal } from "../../../lib/storage.js";
import { t } from "../../messages.js";
import { useActions } from "../../shortcuts.js";

/** @typedef {keyof typeof WAYS} Way */

export const WAYS = /** @type {const} */ ({
  sendAndResolve: { status: "TICKET_STATUS_RESOLVED", icon: "circle-check" },
  sendAndWait: { status: "TICKET_STATUS_PENDING", icon: "hourglass" },
  sendAndSnooze: { status: "TICKET_STATUS_SNOOZED", icon: "alarm-clock" },
  send: { status: undefined, icon: "send-horizontal" },
});

/** How the agent last sent a mail. */
export const mailWay = storedSignal("mail-way", /** @type {Way} */ ("sendAndResolve"));

/**
 * `main` is what the button does, and `ways` are in its menu.
 * @param {{main: Way, ways: Way[], label?: string, sendsOnEnter: boolean, isBusy: boolean, onSend: (way: Way) => void}} props
 */
export function SendButton({ main, ways, label = t(main), sendsOnEnter, isBusy, onSend }) {
  useActions(ways.map((way) => ({ label: t(way), onSelect: () => onSend(way) })));
  const items = ways.map((way) => ({
    label: html`<span class="medium">${t(way)} <small>${t(`${way}Hint`)}</small></span>`,
    icon: WAYS[way].icon,
    checked: way === main,
    onSelect: () => onSend(way),
  }));
  return html`<div class="split-button end">
    <button type="button" class="btn primary" aria-busy=${isBusy} aria-keyshortcuts=${sendsOnEnter ? "Enter" : ariaKeys("send")}
      onClick=${() => onSend(main)}>
      ${label}${sendsOnEnter ? icon("send-horizontal") : html`<kbd aria-hidden="true">${keyNames("send")}</kbd>`}
    </button>
    ${ways.length > 0 && html`<${Menu} class="btn primary square" label=${t("otherWays")} items=${items}>${icon("chevron-up")}<//>`}
  </div>`;
}
