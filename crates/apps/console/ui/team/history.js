// Loads the messages of the open room: the newest page first, then new ones as they arrive, and earlier ones on demand.

import { onTopic } from "../app/changes.js";
import { Refresher } from "../app/refresher.js";
import { ApiError } from "../lib/api/connect.js";
import { connection } from "../lib/api/connection.js";
import { batch, signal } from "../lib/preact.js";
import { settle } from "./outbox.js";

export class RoomHistory {
  /** The loaded messages, oldest first and without gaps. Undefined until the first page has arrived. */
  messages = signal(/** @type {teamchat.TeamMessage[] | undefined} */ (undefined));
  hasEarlier = signal(false);
  /** Why the latest request failed. */
  error = signal(/** @type {ApiError | undefined} */ (undefined));

  /** Continues before the earliest loaded message. */
  #earlierToken = "";
  #refresher = new Refresher(() => this.#catchUp());

  /** @param {string} room */
  constructor(room) {
    this.room = room;
  }

  /** Loads new messages until the returned function is called. */
  follow() {
    const unsubscribe = onTopic("INBOX_TOPIC_TEAM", () => this.refresh());
    return () => {
      unsubscribe();
      this.#refresher.stop();
    };
  }

  /** Loads the messages that are new. */
  refresh() {
    this.#refresher.refresh();
  }

  async #catchUp() {
    try {
      if (await this.#loadNewer()) this.refresh();
    } catch (error) {
      if (error instanceof ApiError) this.error.value = error;
      throw error;
    }
  }

  /** Returns true if more new messages remain. */
  async #loadNewer() {
    const afterNumber = this.messages.peek()?.at(-1)?.number;
    const page = await connection.call("TeamChatService/ListTeamMessages", { room: this.room, afterNumber });
    const known = this.messages.peek();
    batch(() => {
      if (!known || page.messages.length > 0) this.messages.value = [...(known ?? []), ...page.messages];
      if (!afterNumber) this.#continueAt(page.nextPageToken);
      this.error.value = undefined;
      settle(this.room, this.messages.peek() ?? []);
    });
    return !!afterNumber && !!page.nextPageToken;
  }

  /** @param {string} token */
  #continueAt(token) {
    this.#earlierToken = token;
    this.hasEarlier.value = !!token;
  }

  async loadEarlier() {
    const pageToken = this.#earlierToken;
    const page = await connection.call("TeamChatService/ListTeamMessages", { room: this.room, pageToken });
    batch(() => {
      this.messages.value = [...page.messages, ...(this.messages.peek() ?? [])];
      this.#continueAt(page.nextPageToken);
    });
  }
}
