// The small pieces that several of the later parts share.

import { useEffect, useState } from "../../lib/preact.js";
import { ICONS } from "../../vendor/widget-extra-icons.js";
import { drawIcon } from "../parts.js";

/** Returns an icon from `tests/console/tools/widget-extra-icons.txt`. @param {keyof typeof ICONS} name */
export const extraIcon = (name, size = "") => drawIcon(ICONS[name], size);

/** A ref that focuses its element. @param {HTMLElement | null} element */
export const focus = (element) => element?.focus();

/** Returns true while the tab is in view. */
export function useIsVisible() {
  const [isVisible, setVisible] = useState(!document.hidden);
  useEffect(() => {
    const update = () => setVisible(!document.hidden);
    document.addEventListener("visibilitychange", update);
    return () => document.removeEventListener("visibilitychange", update);
  }, []);
  return isVisible;
}
