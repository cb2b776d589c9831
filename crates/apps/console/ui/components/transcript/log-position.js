// Where a log is scrolled to, and keeping it there while its entries arrive, load and change their size.
//
// Invariant: the position is always described by an element or by the end, and never by a number of pixels.

/** Within this distance of the end, the reader has reached it. */
const END_PX = 48;
const START_MARGIN_PX = 8;

/**
 * `start` shows the start of the entry that follows the marker, `end` the end of the log, and `held` what the reader
 * has scrolled to.
 * @typedef {"start" | "end" | "held"} Mode
 */

export class LogPosition {
  /** @type {HTMLElement | null} */
  log = null;
  /** @type {Mode} */
  mode = "start";
  isAtEnd = true;
  /** The entries in sight with their distances from the top. The first that still exists is kept in place. */
  #anchors = /** @type {{element: HTMLElement, offset: number}[]} */ ([]);
  #measured = { top: 0, height: 0, viewport: 0 };

  /** The log's `ref`. @param {HTMLElement | null} log */
  attach = (log) => {
    this.log = log;
  };

  /** @param {HTMLElement} log */
  #measure(log) {
    const { scrollTop: top, scrollHeight: height, clientHeight: viewport } = log;
    this.#measured = { top, height, viewport };
    this.isAtEnd = height - top - viewport < END_PX;
  }

  /** Stays with what is in sight now. */
  hold() {
    const { log } = this;
    if (!log) return;
    const entries = /** @type {NodeListOf<HTMLElement>} */ (log.querySelectorAll(":scope > :not(.earlier, [hidden])"));
    const inSight = [...entries].filter(
      ({ offsetTop, offsetHeight }) =>
        offsetTop + offsetHeight > log.scrollTop && offsetTop < log.scrollTop + log.clientHeight,
    );
    this.mode = "held";
    this.#anchors = inSight.map((element) => ({ element, offset: element.offsetTop - log.scrollTop }));
    this.#measure(log);
  }

  /** Adopts the position if the reader has changed it. @param {boolean} followsEnd */
  noteScroll(followsEnd) {
    const { log } = this;
    const { top, height, viewport } = this.#measured;
    if (!log || Math.abs(log.scrollTop - top) < 1) return;
    const hasShrunk = log.scrollHeight - log.clientHeight < height - viewport;
    // The browser moves a log that has become too short for its position.
    if (hasShrunk && log.scrollHeight - log.clientHeight - log.scrollTop < 1) return;
    const hasMovedUp = log.scrollTop < top;
    this.hold();
    if (followsEnd && this.isAtEnd && !hasMovedUp) this.mode = "end";
  }

  /** @param {HTMLElement} log */
  #wantedTop(log) {
    if (this.mode === "end") return log.scrollHeight;
    if (this.mode === "start") {
      const entry = log.querySelector(":scope > .start")?.nextElementSibling;
      return entry instanceof HTMLElement ? entry.offsetTop - START_MARGIN_PX : 0;
    }
    const anchor = this.#anchors.find(({ element }) => element.isConnected);
    return anchor ? anchor.element.offsetTop - anchor.offset : log.scrollTop;
  }

  /** Scrolls back to the position after a change of the layout. */
  restore() {
    const { log } = this;
    // A log that is not displayed has no layout.
    if (!log?.clientHeight) return;
    const top = this.#wantedTop(log);
    if (Math.abs(top - log.scrollTop) >= 1) log.scrollTop = top;
    this.#measure(log);
  }
}
