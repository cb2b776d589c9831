// Whether the list's rows must hold still.

/** Returns true while the agent points at the list or moves through it by keyboard. */
export function isListInUse() {
  const pointer = matchMedia("(hover: none)").matches ? "" : ", .inbox .list-rows:hover";
  return !!document.querySelector(`.inbox .list-rows :focus-visible${pointer}`);
}
