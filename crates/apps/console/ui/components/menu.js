// A button with a menu, and tabs. Both follow the keyboard patterns of the ARIA Authoring Practices.

import { html, useId, useRef, useState } from "../lib/preact.js";
import { icon } from "./icon.js";

/** @typedef {import("../lib/preact.js").Children} Children */
/** @typedef {{label: Children, icon?: import("./icon.js").IconName, checked?: boolean, onSelect: () => void}} MenuItem */
/** @typedef {(MenuItem | false | undefined)[]} MenuItems */

/** Moves the focus among a container's buttons, and returns the new button. @param {KeyboardEvent} event @param {string} back @param {string} forward */
function moveFocus(event, back, forward) {
  const buttons = [.../** @type {HTMLElement} */ (event.currentTarget).querySelectorAll("button")];
  const at = buttons.indexOf(/** @type {HTMLButtonElement} */ (document.activeElement));
  const next = { [back]: at - 1, [forward]: (at + 1) % buttons.length, Home: 0, End: -1 }[event.key];
  if (next === undefined) return undefined;
  event.preventDefault();
  buttons.at(next)?.focus();
  return buttons.at(next);
}

/**
 * `children` is the button's content, and `label` its name if it has only an icon. Falsy items are skipped.
 * @param {{label?: string, class?: string, items: MenuItems, children: Children}} props
 */
export function Menu({ label, class: classes = "btn", items, children }) {
  const [id, [isOpen, setOpen]] = [useId(), useState(false)];
  const button = useRef(/** @type {HTMLElement | null} */ (null));
  const menu = useRef(/** @type {HTMLElement | null} */ (null));
  /** Places the menu next to its button, inside the window. @param {HTMLElement | null} first */
  function show(first) {
    if (!first || !menu.current || !button.current || menu.current.contains(document.activeElement)) return;
    const [anchor, size] = [button.current.getBoundingClientRect(), menu.current.getBoundingClientRect()];
    const top = anchor.bottom + size.height + 8 < innerHeight ? anchor.bottom + 4 : anchor.top - size.height - 4;
    Object.assign(menu.current.style, {
      left: `${Math.max(8, anchor.right - size.width)}px`,
      top: `${Math.max(8, top)}px`,
    });
    first.focus();
  }
  /** @param {MenuItem} item @param {number} at */
  const entry = (item, at) => html`<button type="button" tabindex="-1" ref=${at === 0 ? show : undefined}
    role=${item.checked === undefined ? "menuitem" : "menuitemradio"} aria-checked=${item.checked}
    onClick=${() => {
      menu.current?.hidePopover();
      button.current?.focus();
      item.onSelect();
    }}>
    ${item.icon && icon(item.icon)}<span class="grow row">${item.label}</span>${item.checked && icon("check")}
  </button>`;
  return html`<button type="button" ref=${button} class=${classes} aria-label=${label} aria-haspopup="menu" popovertarget=${id}>${children}</button>
    <div id=${id} ref=${menu} popover="auto" class="menu ${isOpen ? "open" : ""}" role="menu" aria-label=${label}
      onToggle=${(/** @type {ToggleEvent} */ event) => setOpen(event.newState === "open")}
      onKeyDown=${(/** @type {KeyboardEvent} */ event) => (event.key === "Tab" ? menu.current?.hidePopover() : moveFocus(event, "ArrowUp", "ArrowDown"))}>
      ${isOpen && items.filter((item) => !!item).map(entry)}
    </div>`;
}

/** @param {{label: string, tabs: {id: string, label: string, count?: number}[], selected: string, onSelect: (id: string) => void}} props */
export function Tabs({ label, tabs, selected, onSelect }) {
  return html`<div class="tabs" role="tablist" aria-label=${label}
    onKeyDown=${(/** @type {KeyboardEvent} */ event) => moveFocus(event, "ArrowLeft", "ArrowRight")?.click()}>
    ${tabs.map(
      (tab) => html`<button type="button" key=${tab.id} role="tab" aria-selected=${tab.id === selected}
        tabindex=${tab.id === selected ? 0 : -1} onClick=${() => onSelect(tab.id)}>
        ${tab.label}${!!tab.count && html` <small>${tab.count}</small>`}
      </button>`,
    )}
  </div>`;
}
