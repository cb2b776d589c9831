// Shows the place of a setting on its page.

/** The query parameter with the ID of the setting that a link leads to. */
export const FIND = "find";

const LABELS = "h2, h3, legend, label, summary, button, a";

/** Returns the address that opens `path` at a setting. @param {string} path @param {string} id */
export const settingPath = (path, id) => `${path}${path.includes("?") ? "&" : "?"}${FIND}=${id}`;

/** Calls `action` once nothing within `root` is loading. Returns a function that cancels it. @param {Element} root @param {() => void} action */
export function afterLoading(root, action) {
  const observer = new MutationObserver(check);
  function check() {
    if (root.querySelector(".loading")) return;
    observer.disconnect();
    action();
  }
  observer.observe(root, { childList: true, subtree: true });
  check();
  return () => observer.disconnect();
}

/** Unfolds, marks and focuses what has a label. The mark stays until the focus leaves. @param {Element} root @param {string} text */
export function reveal(root, text) {
  const labels = [...root.querySelectorAll(`.page :is(${LABELS})`)].filter(
    (label) => label.textContent?.trim() === text,
  );
  // A form's tab can have the same name as the setting.
  const label = labels.find((other) => !other.closest("nav")) ?? labels[0];
  if (!(label instanceof HTMLElement)) return;
  label.closest("details")?.setAttribute("open", "");
  const focused = (label instanceof HTMLLabelElement && label.control) || label;
  const marked = label.closest(".field, fieldset") ?? label;
  if (focused.tabIndex < 0) focused.tabIndex = -1;
  marked.setAttribute("data-found", "");
  marked.scrollIntoView({ block: "center" });
  focused.focus({ preventScroll: true });
  focused.addEventListener("blur", () => marked.removeAttribute("data-found"), { once: true });
}
