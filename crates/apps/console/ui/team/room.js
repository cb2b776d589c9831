// The open room: its header, its messages and the composer.

import { icon } from "../components/icon.js";
import { ErrorBanner, whenLoaded } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { connection } from "../lib/api/connection.js";
import { isSendKey, useQuery } from "../lib/hooks.js";
import { html, useEffect, useMemo, useRef } from "../lib/preact.js";
import { LIMITS } from "../lib/server.js";
import { Presence } from "./directory.js";
import { RoomHistory } from "./history.js";
import { RoomIcon } from "./list.js";
import { Log } from "./log.js";
import { t } from "./messages.js";
import { drafts, sendDraft, setDraft } from "./outbox.js";
import { ANNOUNCEMENTS, directUser, roomName } from "./rooms.js";

const TEXT_BYTES_MAX = LIMITS["teamchat.TEXT_BYTES_MAX"];
const PRESENCE_INTERVAL_MS = 10_000;

/** @param {{room: string, name: string, input: {current: HTMLTextAreaElement | null}}} props */
function Composer({ room, name, input }) {
  const text = drafts.value[room] ?? "";
  const isTooLong = new TextEncoder().encode(text.trim()).length > TEXT_BYTES_MAX;
  /** @param {Event} event */
  function send(event) {
    event.preventDefault();
    if (drafts.peek()[room]?.trim() && !isTooLong) sendDraft(room);
    input.current?.focus();
  }
  const label = t("messageTo", { name });
  return html`<form class="write" onSubmit=${send}>
    <div class="input">
      <textarea ref=${input} rows="1" dir="auto" aria-label=${label} placeholder=${label} value=${text}
        aria-invalid=${isTooLong} aria-describedby="team-composer-note"
        onInput=${() => setDraft(room, input.current?.value ?? "")}
        onKeyDown=${(/** @type {KeyboardEvent} */ event) => isSendKey(event) && send(event)} />
      <button class="btn primary" disabled=${!text.trim() || isTooLong}>${icon("send-horizontal")}${t("send")}</button>
    </div>
    <p id="team-composer-note" class="xs ${isTooLong ? "toned bad" : "muted"}" aria-live="polite">${t(isTooLong ? "tooLong" : "keys")}</p>
  </form>`;
}

/** Looks up the other user of a direct conversation. @param {string} user */
function useColleague(user) {
  /** @param {AbortSignal} signal */
  async function find(signal) {
    const { colleagues } = await connection.call("DeskService/GetDirectory", { query: user }, { signal });
    return colleagues.find((colleague) => colleague.user === user);
  }
  return useQuery(async (signal) => (user ? find(signal) : undefined), [user], user ? PRESENCE_INTERVAL_MS : 0).data;
}

/** Render it with the room's ID as its key. @param {{room: teamchat.Room}} props */
export function OpenRoom({ room }) {
  const history = useMemo(() => new RoomHistory(room.room), []);
  const input = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  const user = directUser(room.room);
  const colleague = useColleague(user);
  const name = roomName({ ...room, displayName: room.displayName || (colleague?.displayName ?? "") });
  const focusComposer = () => input.current?.focus();
  useEffect(() => {
    // A conversation without messages was just opened in order to write one.
    if (user && !room.lastMessage) focusComposer();
    return history.follow();
  }, []);
  // The user's own message appears even while the stream of changes is interrupted.
  useEffect(() => history.refresh(), [room.lastMessage?.number]);
  const [data, error] = [history.messages.value, history.error.value];
  return html`<section class="room" aria-labelledby="team-room">
    <header class="bar">
      <${RoomIcon} room=${room.room} name=${name} />
      <div class="grow">
        <h2 id="team-room" class="clip">${plain(name)}</h2>
        <p class="clip muted sm">${t(user ? "directText" : room.room === ANNOUNCEMENTS ? "announcementsText" : "teamText")}</p>
      </div>
      ${colleague && html`<${Presence} colleague=${colleague} />`}
    </header>
    ${data && html`<${ErrorBanner} error=${error} />`}
    ${whenLoaded({ data, error, reload: () => history.refresh() }, () => html`<${Log} room=${room} history=${history} focusComposer=${focusComposer} />`)}
    ${
      room.canPost
        ? html`<${Composer} room=${room.room} name=${name} input=${input} />`
        : html`<p class="read-only row soft">${icon("lock", "s")}${t(user ? "removedUser" : "readOnly")}</p>`
    }
  </section>`;
}
