// The public status page: the notices of the open incidents, and those of the last seven days.

import { icon } from "../components/icon.js";
import { Notice } from "../components/notice.js";
import { Loading } from "../components/states.js";
import { connection } from "../lib/api/connection.js";
import { dateTime, duration, time } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { LANGUAGES, language, startTranslation } from "../lib/i18n.js";
import { effect, html, render, signal } from "../lib/preact.js";
import { t } from "./messages.js";

const REFRESH_MS = 5_000;
const chosenLanguage = signal(new URLSearchParams(location.search).get("lang") ?? "");

/** @param {AbortSignal} signal */
async function loadStatus(signal) {
  const { notices } = await connection.call(
    "IncidentService/GetStatusPage",
    { language: language.value },
    { signal, anonymous: true },
  );
  const isResolved = (/** @type {incidents.CustomerNotice} */ notice) => Number(notice.resolvedWallMs) > 0;
  return {
    open: notices.filter((notice) => !isResolved(notice)),
    resolved: notices.filter(isResolved),
    wallMs: connection.now(),
  };
}

const company = () => connection.info.value?.companyName;

function LanguageMenu() {
  /** @param {{currentTarget: HTMLSelectElement}} event */
  function choose({ currentTarget: { value } }) {
    history.replaceState(null, "", `?lang=${value}`);
    chosenLanguage.value = value;
  }
  return html`<label class="input">${icon("languages")}<select aria-label=${t("language")} value=${language.value} onChange=${choose}>
    ${Object.entries(LANGUAGES).map(([tag, name]) => html`<option value=${tag} lang=${tag}>${name}</option>`)}
  </select></label>`;
}

/**
 * Stale data never claims that all is well.
 * @param {incidents.CustomerNotice[] | undefined} open @param {boolean} isStale
 * @returns {[tone: string, symbol: import("../components/icon.js").IconName, text: string]}
 */
function overall(open, isStale) {
  if (!open || isStale) return ["neutral", "wifi-off", t("unknown")];
  if (open.length === 0) return ["ok", "circle-check", t("allWell")];
  const tone = open.some(({ severity }) => severity === "SEVERITY_CRITICAL") ? "bad" : "warn";
  return [
    tone,
    "triangle-alert",
    t(open.every(({ kind }) => kind === "INCIDENT_KIND_PLANNED_PEAK") ? "busy" : "disrupted"),
  ];
}

/** @param {incidents.CustomerNotice} notice */
function item(notice) {
  const start = dateTime(notice.openedWallMs, { timeZoneName: "short" });
  const lastedMs = Number(notice.resolvedWallMs) - Number(notice.openedWallMs);
  const period =
    Number(notice.resolvedWallMs) > 0
      ? t("lasted", { start, duration: duration(lastedMs, "long") })
      : t("since", { start });
  return html`<li key=${notice.incidentId}><${Notice} notice=${notice}><p class="soft sm">${period}</p><//></li>`;
}

function StatusPage() {
  const { data, error } = useQuery(loadStatus, [language.value], REFRESH_MS);
  const isStale = !!error || connection.reconnecting.value;
  const [tone, symbol, text] = overall(data?.open, isStale);
  const checked = data && t("checked", { time: time(data.wallMs, { timeZoneName: "short" }) });
  return html`<main class="status-page">
    <header class="row">
      <hgroup class="grow"><p class="company" dir="auto">${company()}</p><h1>${t("title")}</h1></hgroup>
      <${LanguageMenu} />
    </header>
    ${
      data || isStale
        ? html`<div class="card overall">
          <span class="tile ${tone}">${icon(symbol)}</span>
          <div class="grow"><p class="verdict" role="status">${text}</p><p class="muted sm">${checked} ${t("refreshes")}</p></div>
        </div>`
        : html`<${Loading} />`
    }
    ${
      data &&
      data.open.length > 0 &&
      html`<section aria-labelledby="open">
        <h2 id="open">${t("current")}</h2><ul aria-live="polite">${data.open.map(item)}</ul>
      </section>`
    }
    ${
      data &&
      html`<section class="history" aria-labelledby="history">
        <h2 id="history">${t("history")}</h2>
        ${data.resolved.length > 0 ? html`<ul>${data.resolved.map(item)}</ul>` : html`<p class="muted">${t("noHistory")}</p>`}
      </section>`
    }
  </main>`;
}

await startTranslation(["customer", "components"], () => [chosenLanguage.value, ...navigator.languages]);
effect(() => {
  document.title = [company(), t("title")].filter(Boolean).join(" · ");
});
// This learns the other sites' addresses, to which the page moves if its own site fails.
void connection.start();
render(html`<${StatusPage} />`, document.body);
