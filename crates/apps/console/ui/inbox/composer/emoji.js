// A small emoji picker. The arrow keys move through it, Enter chooses, and Escape closes it.

import { icon } from "../../components/icon.js";
import { html, useId, useRef, useState } from "../../lib/preact.js";
import { t } from "../messages.js";

const COLUMNS = 8;
const EMOJI = [
  "😀 😃 😄 😁 😊 🙂 😉 😍",
  "🥰 😎 🤗 😅 😂 😇 🤔 😮",
  "😕 🙁 😔 😢 😬 😌 🙃 🥳",
  "👍 👎 👌 👏 🙌 🙏 👋 🤝",
  "💪 🤞 👉 👇 👀 ❤️ 💙 💐",
  "🎉 🎁 🎂 ⭐ ✨ 🔥 💡 💯",
  "✅ ❌ ⚠️ ❓ ❗ ⏳ ⏰ 📅",
  "📞 📧 📎 📦 🚚 ✈️ 💳 🔒",
].flatMap((line) => line.split(" "));

/** @param {{onChoose: (emoji: string) => void}} props */
export function EmojiPicker({ onChoose }) {
  const id = useId();
  const button = useRef(/** @type {HTMLElement | null} */ (null));
  const picker = useRef(/** @type {HTMLElement | null} */ (null));
  const [active, setActive] = useState(0);
  /** @param {number} at */
  function moveTo(at) {
    setActive(at);
    picker.current?.querySelectorAll("button")[at]?.focus();
  }
  /** @param {ToggleEvent} event */
  function place({ newState }) {
    if (newState !== "open" || !button.current || !picker.current) return;
    const { left, top } = button.current.getBoundingClientRect();
    Object.assign(picker.current.style, { left: `${left}px`, bottom: `${innerHeight - top + 4}px` });
  }
  /** @param {KeyboardEvent} event */
  function onKeyDown(event) {
    const step = {
      ArrowLeft: -1,
      ArrowRight: 1,
      ArrowUp: -COLUMNS,
      ArrowDown: COLUMNS,
      Home: -active,
      End: -active - 1,
    }[event.key];
    if (event.key === "Tab") picker.current?.hidePopover();
    if (step === undefined) return;
    event.preventDefault();
    moveTo((active + step + EMOJI.length) % EMOJI.length);
  }
  /** @param {string} emoji */
  function choose(emoji) {
    picker.current?.hidePopover();
    onChoose(emoji);
  }
  return html`<button ref=${button} type="button" class="btn small square ghost" aria-label=${t("emoji")} title=${t("emoji")}
      aria-haspopup="dialog" popovertarget=${id}>${icon("smile")}</button>
    <div ref=${picker} id=${id} popover="auto" class="emoji-picker" role="dialog" aria-label=${t("emoji")} onBeforeToggle=${place}
      onToggle=${(/** @type {ToggleEvent} */ event) => event.newState === "open" && moveTo(active)} onKeyDown=${onKeyDown}>
      ${EMOJI.map((emoji, at) => html`<button type="button" tabindex=${at === active ? 0 : -1} onClick=${() => choose(emoji)}>${emoji}</button>`)}
    </div>`;
}
