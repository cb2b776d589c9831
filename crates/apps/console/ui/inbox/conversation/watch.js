// The conversation that a user follows without handling it: as a supervisor, or because a colleague has invited them.
//
// Invariant: watching only reads. It sends no receipt and no typing indicator, and takes nothing from the agent.

import { hasRole } from "../../app/session.js";
import { useChange } from "../../lib/hooks.js";
import { invitations, isConsultation } from "../invitations.js";
import { isConversationId } from "../paths.js";
import { useTranscript } from "./reader.js";

/**
 * `isFollowed` is true if it has items that its ticket may lack, so that the timeline shows them.
 * @typedef {import("./reader.js").Reading & {id: string, isFollowed: boolean, isInvited: boolean, reload: () => void}} Watched
 */
/** `isAwaited` is true until a conversation that is to be followed has been read. @typedef {ReturnType<typeof useWatched>} Watching */

/** Returns the conversation to watch, or an empty string. @param {string} id @param {tickets.Ticket | undefined} ticket @param {boolean} isInvited */
function watchedId(id, ticket, isInvited) {
  if (!ticket) return isConversationId(id) ? id : "";
  if (isInvited) return id;
  if (!hasRole("ROLE_SUPERVISOR")) return "";
  if (isConversationId(id) && !ticket.live) return id;
  return ticket.conversationId || ticket.conversationIds.at(-1) || "";
}

/**
 * A conversation has no ticket until a person writes in it or takes it, and test traffic never has one.
 * @param {import("../ticket/page.js").Item} item @param {boolean} isKnown False until it is known whether there is a ticket and whose it is.
 */
export function useWatched({ id, ticket, work }, isKnown) {
  const invitation = invitations.value.find(
    (item) => item.conversationId === id && (isConsultation(item) || !ticket || ticket.conversationId === id),
  );
  const isInvited = !!invitation;
  const conversationId = isKnown && !work ? watchedId(id, ticket, isInvited) : "";
  const isFollowed = !ticket || ticket.live || isInvited;
  const isMail = ticket?.channel === "TICKET_CHANNEL_EMAIL";
  const query = useTranscript(conversationId, isFollowed ? "follow" : isMail ? "summary" : "once");
  // An invitation gives access to a conversation that was refused before.
  useChange(`${invitation?.wallMs} ${isFollowed ? "" : ticket?.lastSequence}`, () => conversationId && query.reload());
  /** @type {Watched | undefined} */
  const watched = query.data && { ...query.data, id: conversationId, isFollowed, isInvited, reload: query.reload };
  const isAwaited = !!conversationId && isFollowed && !query.data && !query.error;
  return { watched, query, isAwaited, isInvited };
}
