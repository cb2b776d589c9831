// The user's rooms with their unread counts, which stay current on every screen.

import { onTopic } from "../app/changes.js";
import { Refresher } from "../app/refresher.js";
import { route } from "../app/router.js";
import { me } from "../app/session.js";
import { toast } from "../components/toast.js";
import { ApiError } from "../lib/api/connect.js";
import { connection, newId } from "../lib/api/connection.js";
import { stripBidiControls } from "../lib/i18n.js";
import { teamName } from "../lib/names.js";
import { computed, signal } from "../lib/preact.js";
import { t } from "./messages.js";

export const ANNOUNCEMENTS = "all";
const DIRECT_PREFIX = "user:";
const TOAST_CHARACTERS_MAX = 100;

export const rooms = signal(/** @type {{data?: teamchat.Room[], error?: ApiError}} */ ({}));
export const unreadTotal = computed(() => (rooms.value.data ?? []).reduce((sum, room) => sum + Number(room.unread), 0));

const refresher = new Refresher(loadRooms);

/** Lists the rooms again. */
export function refreshRooms() {
  refresher.refresh();
}

/** Returns the other user of a direct conversation, or an empty string for any other room. @param {string} room */
export function directUser(room) {
  return room.startsWith(DIRECT_PREFIX) ? room.slice(DIRECT_PREFIX.length) : "";
}

/** @param {string} user */
export function directRoom(user) {
  return DIRECT_PREFIX + user;
}

/** @param {string} room */
export function roomPath(room) {
  return `/team/${encodeURIComponent(room).replace("%3A", ":")}`;
}

/** @param {teamchat.Room} room */
export function roomName({ room, displayName }) {
  if (room === ANNOUNCEMENTS) return t("announcements");
  return directUser(room) ? stripBidiControls(displayName || directUser(room)) : teamName(displayName);
}

/** Shows a toast for each announcement or direct message that is new. @param {teamchat.Room[]} before @param {teamchat.Room[]} after */
function notify(before, after) {
  for (const { room, unread, lastMessage: last } of after) {
    const known = Number(before.find((earlier) => earlier.room === room)?.lastMessage?.number ?? 0);
    if (!last || Number(last.number) <= known || Number(unread) === 0 || last.user === me().name) continue;
    const characters = [...last.text];
    const text =
      characters.slice(0, TOAST_CHARACTERS_MAX).join("") + (characters.length > TOAST_CHARACTERS_MAX ? "…" : "");
    const values = { name: last.displayName || last.user, text };
    if (room === ANNOUNCEMENTS) toast(t("announcementToast", values), "accent");
    else if (directUser(room)) toast(t("directToast", values), "accent");
  }
}

async function loadRooms() {
  const before = rooms.peek().data;
  try {
    const { rooms: data } = await connection.call("TeamChatService/ListRooms", {});
    if (before && route.peek().segments[0] !== "team") notify(before, data);
    rooms.value = { data };
  } catch (error) {
    if (error instanceof ApiError) rooms.value = { data: before, error };
    throw error;
  }
}

/** Keeps the rooms current for as long as the page is open. */
export function followRooms() {
  onTopic("INBOX_TOPIC_TEAM", refreshRooms);
}

/** Records how far the user has read. After a failure, the room just stays unread. @param {string} room @param {number} number */
export function markRead(room, number) {
  return connection
    .call("TeamChatService/MarkRoomRead", { requestId: newId(), room, number })
    .then(refreshRooms, () => {});
}
