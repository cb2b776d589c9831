// Opens a thread with one call, and keeps the recent ones in memory, so that returning to one waits for nothing.
//
// Invariant: a kept thread is read again whenever it is opened. It is dropped when its ticket is erased or hidden from
// the user, and when the stream of changes may have missed that. A redaction empties it.

import { delayPresence, onReset, onTicketUpdates, started } from "../../app/changes.js";
import { beforeSignOut } from "../../app/session.js";
import { subjectOf } from "../../assist/options.js";
import { searchUsesModel } from "../../knowledge/inbox.js";
import { connection } from "../../lib/api/connection.js";
import { language } from "../../lib/i18n.js";
import { signal, useLayoutEffect, useMemo } from "../../lib/preact.js";
import { workIn } from "../agent/store.js";
import { nextTicketId } from "../paths.js";
import { Responses, part } from "./reads.js";
import { customerTicketsRequest } from "../ticket/customer.js";
import { ticketRequest } from "../ticket/page.js";

/** The stream's focus names each kept thread, and has room for those of a few tabs. */
const THREADS_MAX = 12;

/** `ticket` is the latest that `GetThread` has returned. @typedef {ReturnType<typeof newThread>} Thread */

/** By the ID under which they were opened, the most recent last. @type {Map<string, Thread>} */
const threads = new Map();
let stopUpdates = () => {};

function newThread() {
  return {
    responses: new Responses(),
    ticket: /** @type {tickets.Ticket | undefined} */ (undefined),
    /** The number of suggested articles. */
    articleCount: signal(/** @type {number | undefined} */ (undefined)),
  };
}

/** @param {tickets.Ticket} changed */
function forgetRedacted(changed) {
  for (const [id, thread] of threads) {
    const { ticketId = id, redactions = 0 } = thread.ticket ?? {};
    if (ticketId !== changed.ticketId || redactions >= changed.redactions) continue;
    thread.ticket = changed;
    thread.responses.clear();
  }
}

/** Makes a thread the most recent one, and follows the tickets of all that are kept. @param {string} id @param {Thread} thread */
function remember(id, thread) {
  threads.delete(id);
  threads.set(id, thread);
  for (const oldest of [...threads.keys()].slice(0, -THREADS_MAX)) threads.delete(oldest);
  stopUpdates();
  stopUpdates = onTicketUpdates({ ids: [...threads.keys()] }, (updates) => {
    const goneIds = updates.filter(({ ticket }) => !ticket).map(({ ticketId }) => ticketId);
    for (const [keptId, { ticket }] of threads)
      if (goneIds.includes(ticket?.ticketId ?? keptId)) threads.delete(keptId);
    for (const { ticket } of updates) if (ticket) forgetRedacted(ticket);
  });
}

/** Returns the calls about the customer that a response answers. @param {webConsole.GetThreadResponse} response @param {string} conversationId */
function customerParts({ ticket: page, customer, customerTickets }, conversationId) {
  if (conversationId) {
    return [
      part("CustomerService/GetCustomer", { conversationId }, customer),
      part("TicketService/ListTickets", customerTicketsRequest({ conversationId }), customerTickets[0]),
    ];
  }
  const identity = { account: page?.ticket?.account, address: page?.ticket?.customer };
  const lists = (customer?.customer?.identities ?? []).map(({ account, address }, at) =>
    part("TicketService/ListTickets", customerTicketsRequest({ account, customer: address }), customerTickets[at]),
  );
  return [part("CustomerService/GetCustomer", { identity }, customer), ...lists];
}

/** Returns the calls that a response answers. @param {ReturnType<typeof threadRequest>} request @param {webConsole.GetThreadResponse} response */
function partsOf(request, response) {
  const { conversationId } = request;
  const { ticketId = "", account } = response.ticket?.ticket ?? {};
  const assist = { ...subjectOf(conversationId || ticketId), language: request.language };
  const mails = Object.entries(response.mails).map(([sequence, mail]) =>
    part("TicketService/GetTicketMail", { ticketId, sequence: Number(sequence) }, mail),
  );
  return [
    part("TicketService/GetTicket", request.ticket, response.ticket),
    ...mails,
    ...customerParts(response, conversationId),
    part("RegionService/GetRegionCard", { account }, response.region),
    part("DeliveryService/GetDelivery", { ticketId }, response.delivery),
    part("AssistService/GetAssistOptions", assist, response.assist),
    part("WidgetService/GetVisitorDetails", { conversationId }, response.visitor),
    part("DeskService/GetAnnotations", { conversationId }, response.annotations),
    part("AssistService/ListTranslations", { conversationId, pageToken: "" }, response.translations),
  ];
}

/** @param {string} id @param {Thread} thread */
function threadRequest(id, thread) {
  const nextId = nextTicketId();
  return {
    ticket: ticketRequest(id),
    conversationId: workIn(id, thread.ticket)?.id ?? "",
    language: language.value,
    withArticles: !searchUsesModel.value,
    nextTicketId: threads.has(nextId) ? "" : nextId,
  };
}

/** After a failure, each panel makes its own call, which is retried and shows the error. @param {string} id @param {Thread} thread */
async function load(id, thread) {
  await started;
  const request = threadRequest(id, thread);
  const response = await connection.call("InboxPageService/GetThread", request, { patienceMs: 0 }).catch(() => {});
  thread.responses.keepFresh(response ? partsOf(request, response) : []);
  if (!response) return;
  thread.ticket = response.ticket?.ticket ?? thread.ticket;
  thread.articleCount.value = response.articles?.hits.length;
  const hasQuestion = response.ticket?.entries.some(
    ({ kind, actorKind, text }) => kind === "ENTRY_KIND_COMMENT" && actorKind === "ACTOR_KIND_CUSTOMER" && text.trim(),
  );
  // A search that has missed the deadline counts as one with a model, until the next search says otherwise.
  if (request.withArticles && hasQuestion) searchUsesModel.value = response.articles?.semantic ?? true;
  if (response.next && !threads.has(request.nextTicketId)) {
    const next = newThread();
    next.responses.keep([part("TicketService/GetTicket", ticketRequest(request.nextTicketId), response.next)]);
    remember(request.nextTicketId, next);
  }
}

/** Returns what is kept of a thread, and reads it again. @param {string} id The ID of a ticket or of a conversation. */
export function useThread(id) {
  const thread = useMemo(() => threads.get(id) ?? newThread(), [id]);
  useLayoutEffect(() => {
    remember(id, thread);
    thread.responses.loading = load(id, thread);
    delayPresence(thread.responses.loading);
  }, [thread]);
  return thread;
}

export function startRecent() {
  onReset(() => threads.clear());
  beforeSignOut.add(async () => threads.clear());
}
