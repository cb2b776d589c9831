// The first view: the greeting, the availability, and the pre-chat form.

import { connection } from "../lib/api/connection.js";
import { html } from "../lib/preact.js";
import { t } from "./messages.js";
import {
  Face,
  MinimizeButton,
  Problem,
  catchFocus,
  companyName,
  companyText,
  extras,
  icon,
  opensText,
  preChat,
  waitText,
  widget,
} from "./parts.js";
import { isIdentityRefused } from "./session.js";

/** @typedef {import("./session.js").Session} Session */

/** Returns the availability's tone, heading and detail. */
function availability() {
  const { availability, waitEstimate, opensWallMs, botAvailable } = widget.value ?? {};
  const wait = waitEstimate && t("repliesIn", { wait: waitText(waitEstimate) });
  if (botAvailable && availability === "AVAILABILITY_CLOSED")
    return ["ok", t("botAnswers"), `${t("closed")}. ${opensText(Number(opensWallMs))}`];
  if (botAvailable && !connection.reconnecting.value) return ["ok", t("writeToUs"), t("botAnswers")];
  if (availability === "AVAILABILITY_CLOSED")
    return ["neutral", t("closed"), opensText(Number(opensWallMs)) || t("repliesLater")];
  if (connection.reconnecting.value) return ["neutral", t("writeToUs"), t("reconnecting")];
  if (availability === "AVAILABILITY_ONLINE") return ["ok", t("online"), wait ?? t("repliesSoon")];
  return availability === "AVAILABILITY_AWAY"
    ? ["warn", t("away"), wait ?? t("awayDetail")]
    : ["neutral", t("writeToUs"), t("repliesLater")];
}

/** @param {{session: Session, onStart: () => void}} props */
function StartForm({ session, onStart }) {
  const { conversation } = session;
  const isOngoing = !!conversation.id.value && !conversation.hasEnded.value;
  const form = isOngoing ? undefined : preChat.value;
  const isClosed = !isOngoing && widget.value?.availability === "AVAILABILITY_CLOSED" && !widget.value.botAvailable;
  /** @param {SubmitEvent & {currentTarget: HTMLFormElement}} event */
  function submit(event) {
    event.preventDefault();
    form?.keep(session, event.currentTarget);
    if (!isOngoing) conversation.select("");
    if (session.needsForm.peek()) form?.resume(session);
    session.outbox.refusal.value = undefined;
    onStart();
  }
  const first = (/** @type {HTMLElement | null} */ element) =>
    catchFocus(element?.querySelector("input, select, button") ?? null);
  return html`<form id="start" class="stack" ref=${first} onSubmit=${submit}>
    ${isClosed && companyText("closed") && html`<p class="soft wrap" dir="auto">${companyText("closed")}</p>`}
    ${form && html`<${form.Fields} session=${session} />`}
    <button class="btn primary big">
      ${icon("message-square")}${t(isOngoing ? "continue" : isClosed ? "away" : "start")}
      ${isOngoing && conversation.unread.value > 0 && html`<span class="count danger">${conversation.unread.value}</span>`}
    </button>
  </form>`;
}

/** @param {{session?: Session, onStart: () => void}} props */
export function Home({ session, onStart }) {
  const [tone, heading, detail] = availability();
  const [greeting, more] = [companyText("greeting"), extras.value];
  const hello = session?.name ? t("helloName", { name: session.name }) : t("hello");
  return html`<div class="home">
    <header class="hero">
      <div class="row"><${Face} size="m" /><h1 class="grow clip" dir="auto">${companyName()}</h1><${MinimizeButton} /></div>
      <h2 class="wrap ${greeting.length > 80 ? "long" : ""}" dir="auto">${greeting || html`<span class="clip">${hello}</span>${t("greeting")}`}</h2>
    </header>
    <div class="pane">
      <div class="box lift stack">
        <div><h3>${heading}</h3><p class="row detail muted"><span class="dot ${tone}" />${detail}</p></div>
        ${isIdentityRefused.value ? html`<${Problem} text=${t("identityRefused")} />` : session && html`<${StartForm} session=${session} onStart=${onStart} />`}
      </div>
      ${more && html`<${more.Refresh} /><${more.Notices} session=${session} />`}
      ${more && session && html`<${more.History} session=${session} onOpen=${onStart} />`}
      ${more && session && html`<${more.Offers} session=${session} onOpened=${onStart} />`}
      ${more && session && html`<${more.Help} session=${session} />`}
      <p class="row top note muted">${icon("shield-check", "s")}${t("keepsHistory")}</p>
    </div>
  </div>`;
}
