// The loading, empty and error states of a panel.

import { html } from "../lib/preact.js";
import { icon } from "./icon.js";
import { t } from "./messages.js";

/** @typedef {import("../lib/connect.js").ApiError} ApiError */
/** @typedef {import("../lib/preact.js").Children} Children */

/** Describes a failed call in one sentence. The server's own message is in English. @param {ApiError} error */
export function errorText(error) {
  switch (error.reason) {
    case "NETWORK":
      return t("errorNetwork");
    case "QUORUM_LOST":
    case "NOT_LEADER":
    case "NODE_DRAINING":
      return t("errorUnavailable");
    case "OUTCOME_UNKNOWN":
      return t("errorUnknownOutcome");
    case "CONFLICT":
    case "ROUTING_CONFIG_VERSION_STALE":
      return t("errorConflict");
    case "CONVERSATION_NOT_FOUND":
      return t("errorNoConversation");
    case "CONVERSATION_CLOSED":
      return t("errorClosed");
    case "NOT_OWNER":
    case "STALE_OWNER_EPOCH":
      return t("errorNotOwner");
    case "MESSAGE_TOO_LARGE":
      return t("errorTooLarge");
    case "RATE_LIMITED":
      return t("errorRateLimited");
    case "FIELD_INVALID":
      return fieldErrorText(error) ?? serverText(error);
    default:
      return serverText(error);
  }
}

/** Describes the common problems of a field. A limit in bytes would not help the user. @param {ApiError} error */
function fieldErrorText({ metadata: { field, problem, limit, cause } }) {
  if (cause === "privateHost") return t("errorPrivateHost");
  if (cause === "secretElsewhere") return t("errorSecretElsewhere");
  if (!field) return undefined;
  if (problem === "is required" || problem === "is empty") return t("errorFieldRequired", { field });
  // The routing engine reports a length with only its limit.
  const isTooLong = problem ? problem.startsWith("is longer than") : limit !== undefined;
  return isTooLong ? t("errorFieldTooLong", { field }) : undefined;
}

/** @param {ApiError} error */
function serverText(error) {
  return error.message.replace(/^./, (letter) => letter.toUpperCase());
}

/** @param {{icon: import("./icon.js").IconName, tone?: string, title: string, text?: string, children?: Children}} props */
export function Empty({ icon: name, tone = "accent", title, text, children }) {
  return html`<div class="empty">
    <span class="tile ${tone}">${icon(name)}</span>
    <p class="title">${title}</p>
    ${text && html`<p>${text}</p>`}${children}
  </div>`;
}

/** Placeholder lines, which appear after 200 ms. */
export function Loading({ lines = 3 }) {
  return html`<div class="loading" role="status" aria-busy="true" aria-label=${t("loading")}>
    ${Array.from({ length: lines }, () => html`<span class="skeleton" />`)}
  </div>`;
}

/** Shows why an action failed, or nothing. @param {{error?: ApiError}} props */
export function ErrorBanner({ error }) {
  return error
    ? html`<div class="banner bad" role="alert">${icon("circle-alert")}<p class="grow wrap">${errorText(error)}</p></div>`
    : null;
}

/**
 * Renders a query's data, or its loading or error state.
 * @template T @param {import("../lib/hooks.js").Query<T>} query @param {(data: T) => Children} render
 */
export function whenLoaded({ data, error, reload }, render) {
  if (data !== undefined) return render(data);
  if (!error) return html`<${Loading} />`;
  if (error.reason === "PERMISSION_DENIED")
    return html`<${Empty} icon="lock" tone="neutral" title=${t("notPermitted")} text=${errorText(error)} />`;
  return html`<${Empty} icon="unplug" tone="bad" title=${t("loadFailed")} text=${errorText(error)}>
    <button type="button" class="btn" onClick=${reload}>${t("retry")}</button>
  <//>`;
}

/** Names the cells whose data is missing, or shows nothing. @param {{cells: string[], isSearch?: boolean}} props */
export function PartialBanner({ cells, isSearch }) {
  if (cells.length === 0) return null;
  const names = { cells: cells.join(", ") };
  const text = isSearch ? t("partialSearch", names) : t("partial", names);
  return html`<div class="banner warn" role="status">${icon("triangle-alert")}<p>${text}</p></div>`;
}
