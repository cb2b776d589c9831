// Keeps a live list from moving while a person is working in it.

import { useMemo, useRef } from "../lib/preact.js";

/** How long a resting pointer holds the order. A wall display with a forgotten pointer must still sort itself. */
const HOLD_MS = 10_000;

/**
 * Returns `rows`, or their previous order while the pointer, the focus or an open menu is in the container. New rows
 * then go last, and a row that is gone keeps its place. Spread `container` on the element around the rows.
 * @template Row @param {Row[]} rows @param {(row: Row) => string} keyOf
 * @param {string} [listKey] Identifies the list. When it changes, the previous order is dropped.
 */
export function useSteadyRows(rows, keyOf, listKey = "") {
  const element = useRef(/** @type {HTMLElement | null} */ (null));
  const lastUseMs = useRef(-Infinity);
  const shown = useMemo(() => ({ current: /** @type {Map<string, Row>} */ (new Map()) }), [listKey]);
  const isInUse = performance.now() - lastUseMs.current < HOLD_MS && element.current?.matches(":hover, :focus-within");
  const isHeld = isInUse || element.current?.querySelector(":popover-open");
  const current = new Map(rows.map((row) => [keyOf(row), row]));
  shown.current = isHeld ? new Map([...shown.current, ...current]) : current;
  const touch = () => (lastUseMs.current = performance.now());
  return {
    rows: [...shown.current].map(([key, row]) => ({ key, row, isGone: !current.has(key) })),
    container: { ref: element, onPointerMove: touch, onFocusIn: touch },
  };
}
