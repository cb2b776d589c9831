// A room's messages, grouped by day and author. The log follows new messages unless the user has scrolled up.

import { hasRole, me } from "../app/session.js";
import { icon } from "../components/icon.js";
import { Empty, errorText } from "../components/states.js";
import { Avatar, MessageText, plain } from "../components/text/text.js";
import { toastError } from "../components/toast.js";
import { time } from "../lib/format.js";
import { useAction } from "../lib/hooks.js";
import { language } from "../lib/i18n.js";
import { Fragment, html, signal, useEffect, useLayoutEffect, useMemo, useRef, useState } from "../lib/preact.js";
import { t } from "./messages.js";
import { deliver, outbox, takeBack } from "./outbox.js";
import { markRead } from "./rooms.js";

const CONVERSATION_ID = /(?<![\w-])(c\d{1,10}-\d{1,20})(?![\w-])/;
/** The longest pause between two messages that share one heading. */
const GROUP_MS = 5 * 60_000;
/** The distance from the end within which the log counts as scrolled to the end. */
const END_PIXELS = 40;

const isPageVisible = signal(!document.hidden);
document.addEventListener("visibilitychange", () => (isPageVisible.value = !document.hidden));

/** Links conversation IDs, if the user may open any conversation. @param {string} text */
function linkConversations(text) {
  if (!hasRole("ROLE_SUPERVISOR")) return text;
  return text
    .split(CONVERSATION_ID)
    .map((part, at) => (at % 2 ? html`<a href="/inbox/all/${part}">${part}</a>` : part));
}

/** @param {{name: string, note: import("../lib/preact.js").Children, text: string, hasHeading: boolean, children?: import("../lib/preact.js").Children}} props */
function Post({ name, note, text, hasHeading, children }) {
  return html`<div class="post ${hasHeading ? "first" : ""}">
    ${hasHeading && html`<${Avatar} name=${name} /><p class="row"><b class="clip">${plain(name)}</b><span class="muted xs">${note}</span></p>`}
    <${MessageText} text=${text} decorate=${linkConversations} />${children}
  </div>`;
}

/** @param {teamchat.TeamMessage[]} messages @param {number} firstUnread */
function posts(messages, firstUnread) {
  const days = new Intl.DateTimeFormat(language.value, { weekday: "long", month: "long", day: "numeric" });
  return messages.map(({ number, user, displayName, text, wallMs }, at) => {
    const [previous, day] = [messages[at - 1], days.format(Number(wallMs))];
    const isNewDay = !previous || days.format(Number(previous.wallMs)) !== day;
    const isFirstUnread = Number(number) === firstUnread;
    const hasHeading =
      isNewDay || isFirstUnread || previous.user !== user || Number(wallMs) - Number(previous.wallMs) > GROUP_MS;
    const sent = html`<time title=${time(wallMs, { timeZoneName: "long" })}>${time(wallMs)}</time>`;
    return html`<${Fragment} key=${number}>
      ${isNewDay && html`<h3 class="rule">${day}</h3>`}
      ${isFirstUnread && html`<p class="rule accent">${t("new")}</p>`}
      <${Post} name=${displayName || user} note=${sent} text=${text} hasHeading=${hasHeading} />
    <//>`;
  });
}

/** @param {{pending: import("./outbox.js").Pending, onAction: () => void}} props */
function PendingPost({ pending, onAction }) {
  const { state, text, error } = pending;
  return html`<${Post} name=${me().displayName || me().name} note=${state === "sending" && t("sending")} text=${text} hasHeading>
    ${
      state === "failed" &&
      html`<div class="failure row sm">
        <p class="toned bad wrap" role="alert">${t("notSent")} ${error && errorText(error)}</p>
        <button type="button" class="btn small" onClick=${() => {
          deliver(pending);
          onAction();
        }}>${t("retry")}</button>
        <button type="button" class="btn small" onClick=${() => {
          takeBack(pending);
          onAction();
        }}>${t("edit")}</button>
      </div>`
    }
  <//>`;
}

/** Keeps a log at its end while it grows, and keeps the reader's place when earlier messages are added. @param {number} oldest @param {number} pendingCount */
function useScroll(oldest, pendingCount) {
  const ref = useRef(/** @type {HTMLElement | null} */ (null));
  const [isAtEnd, setAtEnd] = useState(true);
  const last = useRef({ oldest, pendingCount, height: 0 });
  const toEnd = () => ref.current?.scrollTo({ top: ref.current.scrollHeight });
  useLayoutEffect(() => {
    const log = ref.current;
    if (!log) return;
    const wasAtEnd = last.current.height - log.scrollTop - log.clientHeight < END_PIXELS;
    if (oldest < last.current.oldest) log.scrollTop += log.scrollHeight - last.current.height;
    else if (pendingCount > last.current.pendingCount || (wasAtEnd && log.scrollHeight !== last.current.height))
      toEnd();
    last.current = { oldest, pendingCount, height: log.scrollHeight };
  });
  // The log gets shorter when the composer grows.
  useEffect(() => {
    if (!isAtEnd || !ref.current) return undefined;
    let height = ref.current.clientHeight;
    const observer = new ResizeObserver(() => {
      const newHeight = ref.current?.clientHeight ?? 0;
      if (newHeight < height) toEnd();
      height = newHeight;
    });
    observer.observe(ref.current);
    return () => observer.disconnect();
  }, [isAtEnd]);
  const onScroll = () =>
    ref.current && setAtEnd(ref.current.scrollHeight - ref.current.scrollTop - ref.current.clientHeight < END_PIXELS);
  return { ref, isAtEnd, toEnd, onScroll };
}

/** @param {{room: teamchat.Room, history: import("./history.js").RoomHistory, focusComposer: () => void}} props */
export function Log({ room, history, focusComposer }) {
  const messages = history.messages.value ?? [];
  const pending = outbox.value.filter((post) => post.room === room.room);
  const [newest, unread] = [Number(messages.at(-1)?.number ?? 0), Number(room.unread)];
  const [firstUnread] = useState(unread > 0 ? Number(room.lastMessage?.number) - unread + 1 : 0);
  const scroll = useScroll(Number(messages[0]?.number ?? 0), pending.length);
  const earlier = useAction();
  const isReading = scroll.isAtEnd && isPageVisible.value;
  const isBehind = unread > 0 || newest > Number(room.lastMessage?.number ?? 0);
  useEffect(
    () => void (isReading && isBehind && newest > 0 && markRead(room.room, newest)),
    [isReading, isBehind, newest],
  );
  async function showEarlier() {
    await earlier.run(() => history.loadEarlier().catch(toastError));
    if (!history.hasEarlier.peek()) scroll.ref.current?.focus();
  }
  const rendered = useMemo(() => posts(messages, firstUnread), [messages, language.value]);
  return html`<div class="history">
    <div class="log" ref=${scroll.ref} role="log" aria-label=${t("messages")} tabindex="0" onScroll=${scroll.onScroll}>
      ${history.hasEarlier.value && html`<button type="button" class="btn small earlier" aria-busy=${earlier.busy} onClick=${showEarlier}>${t("earlier")}</button>`}
      ${messages.length + pending.length === 0 && html`<${Empty} icon="message-circle" title=${t("empty")} text=${t("emptyText")} />`}
      ${rendered}
      ${pending.map((post) => html`<${PendingPost} key=${post.requestId} pending=${post} onAction=${focusComposer} />`)}
    </div>
    ${
      !scroll.isAtEnd &&
      isBehind &&
      html`<button type="button" class="btn small primary jump" onClick=${() => {
        scroll.toEnd();
        focusComposer();
      }}>
        ${icon("arrow-down")}${t("jumpToNew")}
      </button>`
    }
  </div>`;
}
