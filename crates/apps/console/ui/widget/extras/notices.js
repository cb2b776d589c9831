// The notices of open incidents, kept up to date by a long poll while the panel is in view.

import { Notice } from "../../components/notice.js";
import { connection, sleep } from "../../lib/api/connection.js";
import { language } from "../../lib/i18n.js";
import { html, signal, useEffect, useState } from "../../lib/preact.js";
import { account } from "../host.js";
import { t } from "./messages.js";
import { useIsVisible } from "./parts.js";

/** The server answers after at most 8 s. */
const POLL_TIMEOUT_MS = 12_000;
const PAUSE_AFTER_REFUSAL_MS = 10_000;

/** The notices, most severe first. They outlast a change of the view. */
export const notices = signal(/** @type {incidents.CustomerNotice[]} */ ([]));
let version = "";

/** @param {{account: string, language: string, conversationId: string}} request @param {AbortSignal} signal */
async function watch(request, signal) {
  const options = { signal, timeoutMs: POLL_TIMEOUT_MS, patienceMs: Infinity };
  while (!signal.aborted) {
    const response = await connection
      .call("IncidentService/WatchNotices", { ...request, version }, options)
      .catch(() => undefined);
    if (signal.aborted) return;
    if (!response) await sleep(PAUSE_AFTER_REFUSAL_MS, signal);
    else if (response.version !== version) [version, notices.value] = [response.version, response.notices];
  }
}

/** @param {{notice: incidents.CustomerNotice, canFold?: boolean}} props */
function Entry({ notice, canFold }) {
  const [isFolded, setFolded] = useState(false);
  return html`<div class=${isFolded ? "brief" : ""}>
    <${Notice} notice=${notice}>
      <div class="row links">
        <a href="${connection.url.value}/status?lang=${language.value}" target="_blank" rel="noopener">
          ${t("statusPage")}<span class="sr"> ${t("newTab")}</span>
        </a>
        ${
          canFold &&
          html`<button type="button" class="end" aria-expanded=${!isFolded} onClick=${() => setFolded(!isFolded)}>
            ${t(isFolded ? "showDetails" : "hideDetails")}
          </button>`
        }
      </div>
    <//>
  </div>`;
}

/** @param {{session?: import("../session.js").Session, canFold?: boolean}} props */
export function Notices({ session, canFold }) {
  const conversation = session?.conversation;
  const request = {
    // The resume page has no account of its own.
    account: account || (conversation?.summary.value?.account ?? ""),
    language: language.value,
    conversationId: conversation && !conversation.hasEnded.value ? conversation.id.value : "",
  };
  // Without TLS, the long polls of hidden tabs would use up the browser's six connections.
  const isVisible = useIsVisible();
  useEffect(() => {
    const watching = new AbortController();
    if (isVisible && request.account) void watch(request, watching.signal);
    return () => watching.abort();
  }, [isVisible, ...Object.values(request)]);
  // A request to come back later belongs before the button that starts a chat.
  const isFirst = notices.value.some((notice) => notice.askToReturnLater);
  return html`<div class="notices ${isFirst ? "first" : ""}" aria-live="polite">
    ${notices.value.map((notice) => html`<${Entry} key=${notice.incidentId} notice=${notice} canFold=${canFold} />`)}
  </div>`;
}
