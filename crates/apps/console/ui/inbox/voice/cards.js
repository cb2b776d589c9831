// Calls inside a conversation: what happened in each, the callback that is owed, and the supervisor's buttons.

import { me } from "../../app/session.js";
import { icon } from "../../components/icon.js";
import { ErrorBanner } from "../../components/states.js";
import { plain } from "../../components/text/text.js";
import { toastError } from "../../components/toast.js";
import { connection } from "../../lib/api/connection.js";
import { dateTime, time } from "../../lib/format.js";
import { useAction, useChange, useQuery } from "../../lib/hooks.js";
import { accountName } from "../../lib/names.js";
import { html } from "../../lib/preact.js";
import { conversations } from "../agent/store.js";
import { customerName, excerpt, stageOf } from "../agent/work.js";
import { t as channels } from "../channels/channel-messages.js";
import { minePath } from "../paths.js";
import { hasDraft } from "../thread/saved.js";
import { askForNumber, canDial, monitor, startCall } from "./actions.js";
import { elapsed, eventText } from "./labels.js";
import { t } from "./messages.js";
import { dialable, failureOf, isLive, isMonitoring, isPhoneNumber, owesCallback, stepsOf } from "./model.js";
import { isPhoneLine } from "./softphone.js";
import { callIn, current, readings } from "./store.js";

/** How many of a ticket's latest conversations show their calls. */
const CONVERSATIONS_MAX = 10;
/** How often a supervisor's screen reads the call that it shows. */
const WATCH_MS = 2_000;

/** @param {string[]} ids @param {AbortSignal} signal */
export async function listCalls(ids, signal) {
  /** An earlier conversation may have expired, or have been a colleague's. @param {string} conversationId */
  const list = (conversationId) =>
    connection.call("CallService/ListCalls", { conversationId }, { signal }).then(
      ({ calls }) => calls,
      (error) => (/NOT_FOUND|PERMISSION_DENIED/.test(error.reason) ? [] : Promise.reject(error)),
    );
  return (await Promise.all(ids.map(list))).flat();
}

/**
 * Follows the calls of some conversations, oldest first. They are read again when `version` changes.
 * @param {string[]} conversationIds @param {unknown} version @param {boolean} [isWatched] Also reads them every few seconds.
 */
export function useCalls(conversationIds, version, isWatched = false) {
  const ids = [...new Set(conversationIds.filter(Boolean))].slice(-CONVERSATIONS_MAX);
  const query = useQuery((signal) => listCalls(ids, signal), ids, isWatched && ids.length > 0 ? WATCH_MS : 0);
  const polled = ids.flatMap((id) => readings.value.get(id) ?? []);
  useChange(`${version} ${polled.length}`, () => ids.length > 0 && query.reload());
  const byId = new Map([...(query.data ?? []), ...polled].map((call) => [call.callId, call]));
  return { calls: [...byId.values()], error: query.error };
}

/** @param {Int64} wallMs @param {string} text */
function step(wallMs, text, tone = "neutral") {
  return (
    text &&
    html`<li><span class="dot ${tone}" /><time class="num">${time(wallMs)}</time><p class="wrap">${text}</p></li>`
  );
}

/** @param {import("./model.js").Stretch} stretch */
function stepList({ call: { outcome }, steps }) {
  return html`<ol class="call-events" aria-label=${t("events")}>
    ${steps.map(({ wallMs, event, isEnd }) => {
      if (event) return step(wallMs, eventText(event), event.kind === "KIND_ANSWERED" ? "ok" : "neutral");
      if (isEnd) return step(wallMs, t.optional(outcome) ?? "", failureOf(outcome) ? "bad" : "neutral");
      return step(wallMs, t("started"));
    })}
  </ol>`;
}

/** Only the first stretch of a call has its heading. @param {import("./model.js").Stretch} stretch */
export function callCard(stretch) {
  const { call, steps, isFirst } = stretch;
  const { callId, direction, number, choices } = call;
  if (!isFirst) return html`<div key="${callId} ${steps[0]?.wallMs}" class="call-card">${stepList(stretch)}</div>`;
  const isOutbound = direction === "CALL_DIRECTION_OUTBOUND";
  const isAnswered = Number(call.answeredWallMs) > 0;
  const facts = [dateTime(call.startedWallMs), !isLive(call) && isAnswered && elapsed(call)];
  return html`<div key=${callId} class="call-card" role="group" aria-label=${t("callCard")}>
    <div class="row">
      ${icon(isOutbound ? "phone-outgoing" : "phone-incoming", "s")}
      <h3 class="clip grow">${t.optional(direction, { number: number || t("withheld"), line: accountName(call.account) })}</h3>
      <span class="muted sm num">${facts.filter(Boolean).join(" · ")}</span>
    </div>
    ${
      choices.length > 0 &&
      html`<ol class="menu-choices" aria-label=${t("choices")}>
        ${choices.map(({ menu, key, value }) => html`<li><kbd>${key}</kbd><span class="medium"><small>${plain(menu)}</small> ${plain(value)}</span></li>`)}
      </ol>`
    }
    ${stepList(stretch)}
  </div>`;
}

/** @param {ReturnType<typeof useCalls>} props */
export function CallCards({ calls, error }) {
  return html`${calls.length === 0 && html`<${ErrorBanner} error=${error} />`}${calls.map((call) => callCard({ call, steps: stepsOf(call), isFirst: true }))}`;
}

/** Calls at once, unless the number lacks its country. @param {{callee: import("./actions.js").Callee}} props */
export function CallBackButton({ callee }) {
  const action = useAction();
  const needsEdit = !isPhoneNumber(dialable(callee.number ?? ""));
  const start = async () => (needsEdit ? askForNumber(callee) : startCall(callee).catch(toastError));
  return html`<button type="button" class="btn primary" aria-busy=${action.busy} onClick=${() => action.run(start)}>
    ${icon("phone-outgoing")}${t("callBack")}
  </button>`;
}

/** Asks the agent to call the customer of their callback or voicemail. @param {{work: import("../agent/work.js").Work}} props */
export function OwedCallback({ work: { id, summary } }) {
  const { account, customer: number, customerDisplayName: displayName } = summary;
  const calls = readings.value.get(id);
  if (!isPhoneNumber(number) || !calls || !owesCallback(calls, summary.asynchronous)) return null;
  return html`<div class="callback-card" role="group" aria-label=${channels("callback")}>
    <span class="tile accent">${icon("phone")}</span>
    <div class="grow"><p class="medium">${t("callbackText")}</p><p class="muted sm num">${plain(number)}</p></div>
    <span class="badge warn">${channels("notVerified")}</span>
    ${
      canDial()
        ? html`<${CallBackButton} callee=${{ number, account, displayName, conversationId: id }} />`
        : html`<a class="btn num" dir="ltr" href="tel:${number}">${icon("phone")}${number}</a>`
    }
  </div>`;
}

/** During a call, names the mail or message that it has interrupted. @param {{conversationId: string}} props */
export function PausedWork({ conversationId }) {
  if (!callIn(conversationId)) return null;
  const paused = conversations.value.filter(
    (work) => work.summary.asynchronous && stageOf(work) === "active" && !isPhoneLine(work.summary.account),
  );
  const drafted = paused.find(({ id }) => hasDraft(id, "reply") || hasDraft(id, "note"));
  const work = drafted ?? paused[0];
  if (!work) return null;
  return html`<div class="banner strip accent" role="status">
    ${icon("circle-pause")}
    <div class="grow wrap">
      <p><strong>${t("paused", { name: excerpt(customerName(work.summary)) })}</strong></p>
      <p class="soft sm">${t(drafted ? "pausedDraft" : "pausedText")}</p>
    </div>
    <a class="btn small" href=${minePath(work.id)}>${t(drafted ? "openDraft" : "open")}</a>
  </div>`;
}

/** Lets a supervisor listen or whisper while an agent talks. @param {{conversation: api.ConversationSummary}} props */
export function MonitorButtons({ conversation }) {
  const { calls } = useCalls([conversation.conversationId], conversation.state, true);
  const action = useAction();
  const call = calls.find(({ state }) => state === "CALL_STATE_TALKING");
  const own = current.value?.call;
  const isBusy = own && (own.callId !== call?.callId || !isMonitoring(own));
  if (!call || isBusy || (!!me().agent && conversation.agent === me().agent)) return null;
  /** @param {"ROLE_LISTENING" | "ROLE_WHISPERING"} role @param {"ear" | "mic"} name @param {string} label */
  function button(role, name, label) {
    const isPressed = own?.participation?.role === role;
    const start = () => call && !isPressed && action.run(() => monitor(call, role).catch(toastError));
    return html`<button type="button" class="btn monitor" aria-pressed=${isPressed} aria-busy=${action.busy} onClick=${start}>${icon(name)}${label}</button>`;
  }
  return html`${button("ROLE_LISTENING", "ear", t("listen"))}${button("ROLE_WHISPERING", "mic", t("whisper"))}`;
}
