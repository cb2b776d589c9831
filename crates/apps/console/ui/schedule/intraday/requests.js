// The list of requests with their answers, and the count of those that await the user.

import { onTopic } from "../../app/changes.js";
import { ExportButton, toSheet } from "../../components/export.js";
import { icon } from "../../components/icon.js";
import { Empty, whenLoaded } from "../../components/states.js";
import { plain } from "../../components/text/text.js";
import { toastError } from "../../components/toast.js";
import { t as incidents } from "../../incidents/messages.js";
import { connection, newId } from "../../lib/api/connection.js";
import { dateTime } from "../../lib/format.js";
import { useAction, useQuery } from "../../lib/hooks.js";
import { html, signal } from "../../lib/preact.js";
import { t } from "./messages.js";
import { span, wholeDays } from "./time.js";

/** The number of requests that await the user's answer. */
export const badge = signal(0);

async function countAwaiting() {
  const { awaiting } = await connection.call("IntradayService/ListShiftRequests", { awaitingOnly: true });
  badge.value = awaiting;
}

/** Keeps the count current on every screen. */
export function start() {
  onTopic("INBOX_TOPIC_SHIFT_REQUESTS", countAwaiting);
}

/** Makes a request. @param {Omit<Parameters<typeof connection.call<"IntradayService/CreateShiftRequest">>[1], "requestId">} request */
export const createRequest = (request) =>
  connection.call("IntradayService/CreateShiftRequest", { requestId: newId(), ...request });

/** @param {boolean} ownOnly */
export function useRequests(ownOnly) {
  return useQuery(
    async (signal) => {
      const listed = await connection.call("IntradayService/ListShiftRequests", { ownOnly }, { signal });
      if (listed.awaiting !== badge.peek()) countAwaiting().catch(() => {});
      return listed;
    },
    [ownOnly],
    5_000,
  );
}

/** Returns the text of an enum value, whose key is the value's name without its prefix. @param {string} value */
export const label = (value) =>
  t(
    /** @type {Parameters<typeof t>[0]} */ (
      value.replace(/^(SHIFT_REQUEST_[A-Z]+|SCHEDULED_ACTIVITY|OBSERVED_STATUS)_/, "")
    ),
  );

/** @type {Record<string, import("../../components/icon.js").IconName>} */
const ICONS = {
  SHIFT_REQUEST_KIND_TIME_OFF: "calendar-x",
  SHIFT_REQUEST_KIND_SWAP: "arrow-left-right",
  SHIFT_REQUEST_KIND_OVERTIME: "clock",
};
/** @type {Record<string, string>} */
const TONES = {
  SHIFT_REQUEST_STATE_OFFERED: "warn",
  SHIFT_REQUEST_STATE_PENDING: "warn",
  SHIFT_REQUEST_STATE_APPLIED: "ok",
  SHIFT_REQUEST_STATE_DECLINED: "bad",
};

/** @param {workforce.ShiftRequest} request */
function peopleOf({ kind, agent, recipients }) {
  const isSwap = kind === "SHIFT_REQUEST_KIND_SWAP";
  return (agent ? [agent, ...(isSwap ? recipients : [])] : recipients)
    .map((colleague) => colleague.displayName)
    .join(isSwap ? " ⇄ " : ", ");
}

/** @param {workforce.ShiftRequest[]} rows @param {string} timeZone */
function requestSheet(rows, timeZone, isTruncated = false) {
  const at = (/** @type {Int64} */ wallMs) => dateTime(wallMs, { timeZone });
  const sheet = toSheet(
    [
      [incidents("kind"), (request) => label(request.kind)],
      [t("status"), (request) => label(request.state)],
      [t("agent"), peopleOf],
      [`${t("from")} (${timeZone})`, (request) => at(request.startWallMs)],
      [t("until"), (request) => at(request.endWallMs)],
      [`${t("inReturn")}: ${t("from")}`, (request) => at(request.returnStartWallMs)],
      [`${t("inReturn")}: ${t("until")}`, (request) => at(request.returnEndWallMs)],
      [incidents("entry-note"), (request) => request.note],
    ],
    { rows },
  );
  return { ...sheet, isTruncated };
}

/** @param {{request: workforce.ShiftRequest, timeZone: string, onChange: () => void}} props */
function Request({ request, timeZone, onChange }) {
  const { id, kind, state, agent, note } = request;
  const running = useAction();
  const answer = (/** @type {workforce.ShiftRequestAction} */ action) =>
    running.run(() =>
      connection
        .call("IntradayService/AnswerShiftRequest", { requestId: newId(), id, action })
        .catch(toastError)
        .finally(onChange),
    );
  // Days off are dates at the agent's site, wherever the reader is.
  const days = kind === "SHIFT_REQUEST_KIND_TIME_OFF" && agent ? wholeDays(request, agent.timeZone) : undefined;
  const returned = { startWallMs: request.returnStartWallMs, endWallMs: request.returnEndWallMs };
  const unrestored = request.unrestoredStartWallMs.map((start) => dateTime(start, { timeZone }));
  return html`<li>
    <span class="tile ${TONES[state] ?? "neutral"}">${icon(ICONS[kind] ?? "bell")}</span>
    <div class="grow">
      <p class="row"><b>${label(kind)}</b><span class="badge end ${TONES[state] ?? ""}">${label(state)}</span></p>
      <p class="wrap">${plain(peopleOf(request))}</p>
      <p class="soft">${days ?? span(request, timeZone)}</p>
      ${Number(returned.startWallMs) > 0 && html`<p class="soft">${t("inReturn")}: ${span(returned, timeZone)}</p>`}
      ${unrestored.length > 0 && html`<p class="toned warn wrap">${t("unrestored", { starts: unrestored.join("; ") })}</p>`}
      ${note && html`<p class="muted wrap">${plain(note)}</p>`}
      ${
        request.actions.length > 0 &&
        html`<p class="row">
          ${request.actions.map(
            (
              action,
            ) => html`<button key=${action} type="button" class="btn small ${/ACCEPT|APPROVE/.test(action) ? "primary" : ""}"
              aria-busy=${running.busy} onClick=${() => answer(action)}>${kind === "SHIFT_REQUEST_KIND_CALL_IN" ? t("acknowledge") : label(action)}</button>`,
          )}
        </p>`
      }
    </div>
  </li>`;
}

/** @param {{query: ReturnType<typeof useRequests>, timeZone: string, onChange: () => void}} props */
export function Requests({ query, timeZone, onChange }) {
  const listed = query.data?.requests ?? [];
  return html`<section class="card requests" aria-label=${t("requests")}>
    <header><h2>${t("requests")}</h2>${!!query.data?.awaiting && html`<span class="count">${query.data.awaiting}</span>`}
      ${listed.length > 0 && html`<${ExportButton} class="end" name=${t("requests")} load=${() => requestSheet(listed, timeZone, !!query.data?.nextPageToken)} />`}</header>
    ${whenLoaded(query, ({ requests }) =>
      requests.length === 0
        ? html`<${Empty} icon="inbox" title=${t("noRequests")} />`
        : html`<ul>${requests.map((request) => html`<${Request} key=${request.id} request=${request} timeZone=${timeZone} onChange=${onChange} />`)}</ul>`,
    )}
  </section>`;
}
