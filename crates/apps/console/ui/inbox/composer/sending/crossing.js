// Finds the messages that have crossed a reply: a colleague's answer, and what the customer has added.

import { me } from "../../../app/session.js";
import { connection } from "../../../lib/api/connection.js";
import { useLayoutEffect } from "../../../lib/preact.js";
import { findWork, until } from "../../agent/store.js";
import { isFromCustomer } from "../../agent/work.js";
import { hasDraft, saved, setSaved } from "../../thread/saved.js";
import { unsentIn } from "./outbox.js";

/** @typedef {import("../../ticket/page.js").Item} Item */

/** A person who is typing has not read a message that is younger than this. */
const REACTION_MS = 2_000;

/** @param {{wallMs: Int64}} message */
const isRecent = ({ wallMs }) => connection.now() - Number(wallMs) < REACTION_MS;

/** Remembers what was on the screen when the draft of a reply was begun. @param {Item} item */
export function useReplyStart({ id, ticket, work }) {
  const isBegun = hasDraft(id, "reply");
  const start = saved(id, "replyStart");
  useLayoutEffect(() => {
    if (!isBegun || start || !ticket) return;
    const item = Number(work?.items.at(-1)?.sequence ?? 0);
    setSaved(id, "replyStart", {
      entry: ticket.lastSequence,
      conversationId: work?.id,
      item,
      wallMs: connection.now(),
    });
  }, [isBegun, !start, !ticket]);
}

/** @param {tickets.TicketEntry} entry */
export const isColleaguesReply = (entry) =>
  entry.public && entry.actorKind === "ACTOR_KIND_STAFF" && entry.actor !== me().name && !entry.copiedFrom;

/** Returns true if a colleague's reply has appeared since the draft was begun. The cluster finds those that have not. @param {Item} item */
export function isOvertaken({ id, page, work }) {
  const start = saved(id, "replyStart");
  if (!start) return false;
  /** @param {tickets.TicketEntry} entry */
  const wasOnStream = (entry) =>
    entry.conversationId === start.conversationId && Number(entry.conversationSequence) <= start.item;
  const entries = page?.entries.filter((entry) => entry.sequence > start.entry && !wasOnStream(entry)) ?? [];
  const items = work && work.id === start.conversationId ? work.items : [];
  const authors = items.filter(({ sequence }) => Number(sequence) > start.item).map(({ message }) => message?.author);
  return (
    entries.some(isColleaguesReply) ||
    authors.some((author) => author?.kind === "KIND_SUPERVISOR" && author.name !== me().name)
  );
}

/** Returns a ticket and its conversation without what has appeared too late for the author of the draft to read. @param {Item} item @returns {Item} */
export function asRead(item) {
  const { id, page, ticket, work } = item;
  const start = saved(id, "replyStart");
  if (!start || !ticket) return item;
  const entry = page?.entries.find(
    (other) => other.sequence > start.entry && other.actorKind === "ACTOR_KIND_CUSTOMER" && isRecent(other),
  );
  const firstUnread = work?.items.find(
    (other) => Number(other.sequence) > start.item && isFromCustomer(other) && isRecent(other),
  );
  return {
    ...item,
    ticket: entry ? { ...ticket, lastSequence: entry.sequence - 1 } : ticket,
    work: work && firstUnread ? { ...work, items: work.items.slice(0, work.items.indexOf(firstUnread)) } : work,
  };
}

/**
 * Returns the last item that the agent has read of a conversation as it was shown. A customer's message that has only
 * just appeared is unread, unless the agent has joined or replied since.
 * @param {import("../../agent/work.js").Work} shown
 */
export function readSequence(shown) {
  /** @param {api.TranscriptItem} item */
  const isOwn = ({ message, change }) => {
    const author = message?.author ?? change?.by;
    return author?.kind === "KIND_AGENT" && author.name === me().agent;
  };
  const { items } = findWork(shown.id) ?? shown;
  // A reply that is not yet on the stream answers the items that were there when it was written.
  const itemsBeforeReply = unsentIn(shown.id).findLast(({ mode }) => mode === "reply")?.after;
  const lastHandled = itemsBeforeReply ? items[itemsBeforeReply - 1] : items.findLast(isOwn);
  const actedAt = Number(lastHandled?.sequence ?? 0);
  const unread = shown.items.find((item) => Number(item.sequence) > actedAt && isFromCustomer(item) && isRecent(item));
  return unread ? Number(unread.sequence) - 1 : Number(shown.items.at(-1)?.sequence ?? 0);
}

/**
 * Returns true if the customer has written in a chat beyond what the agent had read, or if that cannot be ruled out. The
 * stream is in order, so it has every earlier message once it has the agent's reply.
 * @param {import("../../agent/work.js").Work} read @param {string} requestId The ID of the reply.
 */
export async function hasCustomerCrossed(read, requestId) {
  const items = () => findWork(read.id)?.items ?? [];
  if (!(await until(() => items().some(({ message }) => message?.requestId === requestId)))) return true;
  return hasCustomerWrittenAfter(items(), Number(read.items.at(-1)?.sequence ?? 0));
}

/** @param {api.TranscriptItem[]} items @param {number} sequence */
export function hasCustomerWrittenAfter(items, sequence) {
  return Number(items.findLast(isFromCustomer)?.sequence ?? 0) > sequence;
}
