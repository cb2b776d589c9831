// Loads the messages of the open room: the newest page first, then new ones every second, and earlier ones on demand.

import { ApiError } from "../lib/connect.js";
import { connection, sleep } from "../lib/connection.js";
import { batch, signal } from "../lib/preact.js";
import { settle } from "./outbox.js";

const INTERVAL_MS = 1_000;

export class RoomHistory {
  /** The loaded messages, oldest first and without gaps. Undefined until the first page has arrived. */
  messages = signal(/** @type {teamchat.TeamMessage[] | undefined} */ (undefined));
  hasEarlier = signal(false);
  /** Why the latest poll failed. */
  error = signal(/** @type {ApiError | undefined} */ (undefined));

  /** @param {string} room */
  constructor(room) {
    this.room = room;
  }

  /** Polls until `signal` fires. @param {AbortSignal} signal */
  async follow(signal) {
    while (!signal.aborted) {
      try {
        if (await this.#loadNewer(signal)) continue;
      } catch (error) {
        if (!(error instanceof ApiError)) throw error;
        this.error.value = error;
      }
      await sleep(INTERVAL_MS, signal);
    }
  }

  /** Returns true if more new messages remain. @param {AbortSignal} signal */
  async #loadNewer(signal) {
    const afterNumber = this.messages.peek()?.at(-1)?.number;
    const page = await connection.call(
      "TeamChatService/ListTeamMessages",
      { room: this.room, afterNumber },
      { signal },
    );
    const known = this.messages.peek();
    batch(() => {
      if (!known || page.messages.length > 0) this.messages.value = [...(known ?? []), ...page.messages];
      if (!afterNumber) this.hasEarlier.value = page.hasMore;
      this.error.value = undefined;
      settle(this.room, this.messages.peek() ?? []);
    });
    return !!afterNumber && page.hasMore;
  }

  async loadEarlier() {
    const beforeNumber = this.messages.peek()?.[0]?.number;
    const page = await connection.call("TeamChatService/ListTeamMessages", { room: this.room, beforeNumber });
    batch(() => {
      this.messages.value = [...page.messages, ...(this.messages.peek() ?? [])];
      this.hasEarlier.value = page.hasMore;
    });
  }
}
