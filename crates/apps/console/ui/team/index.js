// The team chat at `/team` and `/team/ROOM`: announcements, team rooms and direct messages.

import { route } from "../app/router.js";
import { me } from "../app/session.js";
import { icon } from "../components/icon.js";
import { Empty, whenLoaded } from "../components/states.js";
import { html, useState } from "../lib/preact.js";
import { NewMessageDialog } from "./directory.js";
import { RoomList } from "./list.js";
import { t } from "./messages.js";
import { OpenRoom } from "./room.js";
import { ANNOUNCEMENTS, directUser, followRooms, refreshRooms, rooms } from "./rooms.js";

export { unreadTotal as badge } from "./rooms.js";

/** Keeps the unread count up to date on every screen. */
export function start() {
  followRooms();
}

/** A direct conversation is listed only after its first message. @param {teamchat.Room[]} listed @param {string} id @returns {teamchat.Room | undefined} */
function findRoom(listed, id) {
  const canStart = directUser(id) && directUser(id) !== me().name;
  const unlisted = { room: id, displayName: "", unread: /** @type {Int64} */ ("0"), canPost: true };
  return listed.find(({ room }) => room === id) ?? (canStart ? unlisted : undefined);
}

function NoRoom() {
  return html`<${Empty} icon="search" tone="neutral" title=${t("noRoom")}><a class="btn" href="/team">${t("openAnnouncements")}</a><//>`;
}

export function Screen() {
  const [isSearching, setSearching] = useState(false);
  const { data, error } = rooms.value;
  const id = route.value.segments[1] ?? ANNOUNCEMENTS;
  const room = data && findRoom(data, id);
  return html`<main class="team-chat">
    <div class="rooms">
      <header class="bar">
        <h1>${t("team")}</h1>
        <button type="button" class="btn end" onClick=${() => setSearching(true)}>${icon("pencil")}${t("newMessage")}</button>
      </header>
      ${whenLoaded({ data, error, reload: refreshRooms }, (listed) => html`<${RoomList} rooms=${listed} openRoom=${id} />`)}
    </div>
    ${room ? html`<${OpenRoom} key=${id} room=${room} />` : data && html`<${NoRoom} />`}
    ${isSearching && html`<${NewMessageDialog} onClose=${() => setSearching(false)} />`}
  </main>`;
}
