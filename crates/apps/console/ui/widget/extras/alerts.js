// Tells the visitor and the page what happens: a sound for each reply, the unread count, and the page's events.

import { connection } from "../../lib/api/connection.js";
import { effect, untracked } from "../../lib/preact.js";
import { playNotes, startAudio } from "../../lib/sound.js";
import { load, save } from "../../lib/storage.js";
import { isFromCustomer } from "../conversation.js";
import { account, isOpen, options, tellHost } from "../host.js";
import { isIdentityRefused, session } from "../session.js";
import { unreadTickets } from "./history.js";

/** @typedef {import("../session.js").Session} Session */

const SOUNDED_KEY = `widget.${account}.sounded`;
const NOTES_HZ = [784, 1047];

/** @param {string} name @param {object} [detail] */
const emit = (name, detail) => tellHost({ type: "event", name, detail });

/** Returns true for a time after the page was loaded. @param {Int64} wallMs */
const isRecent = (wallMs) => Number(wallMs) > performance.timeOrigin + connection.clockOffsetMs;

/** Plays the sound for a reply, unless another tab has. @param {string} reply */
async function sound(reply) {
  if (options.peek().sound === "off" || !(await startAudio()) || load(SOUNDED_KEY, "") === reply) return;
  save(SOUNDED_KEY, reply);
  playNotes(NOTES_HZ);
}

/** @param {string} conversationId @param {api.CustomerTranscriptItem} item */
function announce(conversationId, item) {
  if (item.change?.kind === "KIND_CLOSED" || item.change?.kind === "KIND_ABANDONED") emit("end", { conversationId });
  if (!item.message) return;
  if (isFromCustomer(item)) return emit("send", { conversationId });
  emit("reply", { conversationId });
  const isWatchedBot = item.message.author?.kind === "KIND_BOT" && isOpen.peek() && !document.hidden;
  if (!isWatchedBot) void sound(`${conversationId} ${item.sequence}`);
}

/** Announces each recent item once, until the returned function is called. @param {Session} current */
function follow(current) {
  const { id, items, summary } = current.conversation;
  /** The last announced sequence number of each conversation. @type {Map<string, number>} */
  const announced = new Map();
  return effect(() => {
    const conversationId = summary.peek()?.conversationId ?? "";
    const fresh = items.value.filter((item) => Number(item.sequence) > (announced.get(conversationId) ?? 0));
    if (fresh.length === 0 || conversationId !== id.peek()) return;
    const isNew = !announced.has(conversationId) && isRecent(summary.peek()?.openedWallMs ?? "0");
    announced.set(conversationId, Number(fresh.at(-1)?.sequence));
    untracked(() => {
      if (isNew) emit("start", { conversationId });
      for (const item of fresh) if (isRecent(item.wallMs)) announce(conversationId, item);
    });
  });
}

effect(() => session.value && follow(session.value));

/** The tickets that had an unread answer at the last change. @type {string[]} */
let unreadIds = [];
effect(() => {
  const tickets = session.value ? unreadTickets(session.value) : [];
  const answered = tickets.find((ticket) => !unreadIds.includes(ticket.ticketId) && isRecent(ticket.updatedWallMs));
  unreadIds = tickets.map((ticket) => ticket.ticketId);
  if (answered) void sound(`${answered.ticketId} ${answered.updatedWallMs}`);

  const count = tickets.length + (session.value?.conversation.unread.value ?? 0);
  // A chat in view marks a reply as read at once, which must not make the title flicker.
  const timer = setTimeout(() => tellHost({ type: "unread", count }), isOpen.peek() && !document.hidden ? 300 : 0);
  return () => clearTimeout(timer);
});

effect(() => void (isIdentityRefused.value && emit("identityRefused")));

// Safari starts audio only within a gesture.
for (const name of ["click", "keydown"]) {
  addEventListener(name, () => options.peek().sound === "off" || startAudio());
}
