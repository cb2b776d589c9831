// Decides when to tell the stream of changes what the page shows: its focus, the open ticket, and whether the user is
// writing. One action of the user changes these several times, and leads to one report.

import { sleep } from "../lib/api/connection.js";
import { Refresher } from "./refresher.js";

/** How long a report waits for further changes. Paging through a list therefore does not report every ticket. */
const PAUSE_MS = 300;
/** How long a report waits for a read. The node keeps the changes of ten seconds for a late focus. */
const READ_WAIT_MS = 3_000;
/** The node forgets after ten seconds that the user is writing, so further keystrokes repeat the report. */
const TYPING_REPEAT_MS = 5_000;

/** @typedef {{ticketId: string, typing: boolean}} Presence */

export class PresenceReporter {
  /** The open ticket, or empty for none. */
  ticketId = "";
  #typing = false;
  #typedMs = 0;
  #reportedMs = 0;
  /** True while a report is due that has not been composed yet. */
  #isWaiting = false;
  /** @type {Promise<unknown> | undefined} */
  #read;
  #refresher;

  /** @param {(presence: Presence) => Promise<unknown>} send */
  constructor(send) {
    this.#refresher = new Refresher(async () => {
      this.#isWaiting = true;
      await sleep(PAUSE_MS);
      if (this.#read) {
        await Promise.race([this.#read, sleep(READ_WAIT_MS)]);
        await sleep(PAUSE_MS);
      }
      this.#isWaiting = false;
      this.#reportedMs = Date.now();
      await send(this.current());
    });
  }

  /** @returns {Presence} */
  current() {
    return { ticketId: this.ticketId, typing: this.#typing && Date.now() - this.#typedMs < TYPING_REPEAT_MS };
  }

  /** Reports the presence if it has changed. Call it as often as needed. @param {string} ticketId @param {boolean} typing */
  set(ticketId, typing) {
    const isChanged = ticketId !== this.ticketId || typing !== this.#typing;
    this.ticketId = ticketId;
    this.#typing = typing;
    this.#typedMs = Date.now();
    if (isChanged || (typing && Date.now() - this.#reportedMs >= TYPING_REPEAT_MS)) this.repeat();
  }

  /** Reports again, to a new stream or with a new focus. */
  repeat() {
    if (!this.#isWaiting) this.#refresher.refresh();
  }

  /** Delays the next report until the page shows the result of `read`, which is going to change it. @param {Promise<unknown>} read */
  waitFor(read) {
    const settled = Promise.allSettled([this.#read, read]).then(() => {
      if (this.#read === settled) this.#read = undefined;
    });
    this.#read = settled;
  }
}
