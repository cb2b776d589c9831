// The list of rooms and direct conversations.

import { me } from "../app/session.js";
import { icon } from "../components/icon.js";
import { Avatar, plain } from "../components/text/text.js";
import { html, useRef } from "../lib/preact.js";
import { t } from "./messages.js";
import { ANNOUNCEMENTS, directUser, roomName, roomPath } from "./rooms.js";

/** @param {{room: string, name: string}} props */
export function RoomIcon({ room, name }) {
  if (directUser(room)) return html`<${Avatar} name=${name} />`;
  return room === ANNOUNCEMENTS
    ? html`<span class="tile accent">${icon("megaphone")}</span>`
    : html`<span class="tile neutral">${icon("hash")}</span>`;
}

/** @param {teamchat.Room} room */
function preview({ room, lastMessage }) {
  if (!lastMessage) return t("empty");
  const { user, displayName, text } = lastMessage;
  if (user === me().name) return t("you", { text });
  return directUser(room) ? plain(text) : t("preview", { name: displayName || user, text });
}

/** @param {{room: teamchat.Room, isOpen: boolean}} props */
function RoomLink({ room, isOpen }) {
  const [name, count] = [roomName(room), Number(room.unread)];
  return html`<li><a href=${roomPath(room.room)} class=${count > 0 ? "unread" : ""} aria-current=${isOpen ? "page" : undefined}>
    <${RoomIcon} room=${room.room} name=${name} />
    <span class="grow"><span class="name clip">${plain(name)}</span><span class="clip soft sm">${preview(room)}</span></span>
    ${count > 0 && html`<span class="count" aria-hidden="true">${count > 99 ? "99+" : count}</span><span class="sr">${t("unread", { count })}</span>`}
  </a></li>`;
}

/** @param {{rooms: teamchat.Room[], openRoom: string}} props */
export function RoomList({ rooms, openRoom }) {
  const list = useRef(/** @type {HTMLElement | null} */ (null));
  const order = useRef(/** @type {string[]} */ ([]));
  // The most recent conversation comes first, but no row moves under the pointer or the keyboard focus.
  const isInUse = list.current?.matches(":hover, :has(:focus-visible)");
  order.current = [...new Set([...(isInUse ? order.current : []), ...rooms.map(({ room }) => room)])];
  const sorted = order.current.flatMap((id) => rooms.find(({ room }) => room === id) ?? []);
  const [shared, direct] = [
    sorted.filter(({ room }) => !directUser(room)),
    sorted.filter(({ room }) => directUser(room)),
  ];
  const link = (/** @type {teamchat.Room} */ room) =>
    html`<${RoomLink} key=${room.room} room=${room} isOpen=${room.room === openRoom} />`;
  return html`<nav class="scroll" ref=${list} aria-label=${t("teamChat")}>
    <h2>${t("rooms")}</h2>
    <ul>${shared.map(link)}</ul>
    <h2>${t("direct")}</h2>
    ${direct.length > 0 ? html`<ul>${direct.map(link)}</ul>` : html`<p class="hint muted sm">${t("noDirect")}</p>`}
  </nav>`;
}
