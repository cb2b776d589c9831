// The wallboard's title bar: its scope, the period of the trends, and full-screen mode.

import { route, setQuery } from "../app/router.js";
import { me } from "../app/session.js";
import { icon } from "../components/icon.js";
import { Menu } from "../components/menu.js";
import { plain } from "../components/text/text.js";
import { connection } from "../lib/api/connection.js";
import { duration, time } from "../lib/format.js";
import { useTick } from "../lib/hooks.js";
import { queueName, siteName } from "../lib/names.js";
import { html, useEffect, useState } from "../lib/preact.js";
import { PERIODS, currentPeriod, currentScope, isLimited } from "./data.js";
import { t } from "./messages.js";

/** The smallest layout of full-screen mode, in pixels. A larger screen magnifies it. */
const [WALL_WIDTH, WALL_HEIGHT] = [1120, 630];

/** Full-screen mode is part of the address, so that a wall display can start in it. */
const isWall = () => route.value.query.get("display") === "wall";

function toggleWall() {
  // The browser may refuse, in which case the mode only fills the window.
  if (!isWall()) document.documentElement.requestFullscreen?.().catch(() => {});
  setQuery({ display: isWall() ? "" : "wall" });
}

/** Returns the magnification of full-screen mode, or undefined outside of it. */
export function useWallZoom() {
  const measure = () => Math.max(1, Math.min(innerWidth / WALL_WIDTH, innerHeight / WALL_HEIGHT));
  const [zoom, setZoom] = useState(measure);
  useEffect(() => {
    if (!isWall()) return undefined;
    const listening = new AbortController();
    const leave = () => setQuery({ display: "" });
    addEventListener("resize", () => setZoom(measure()), listening);
    addEventListener("keydown", (event) => event.key === "Escape" && leave(), listening);
    document.addEventListener("fullscreenchange", () => document.fullscreenElement || leave(), listening);
    setZoom(measure());
    return () => {
      listening.abort();
      if (document.fullscreenElement) void document.exitFullscreen();
    };
  }, [isWall()]);
  return isWall() ? zoom : undefined;
}

/** @param {import("./data.js").Scope} scope */
export function scopeName({ site, queue }) {
  return site ? siteName(site) : queueName(queue) || t("allSites");
}

function Clock() {
  useTick();
  return html`<time class="clock end soft medium">${time(connection.now(), { timeZoneName: "short" })}</time>`;
}

/** @param {{board?: wallboard.GetWallboardResponse}} props */
function ScopeMenu({ board }) {
  const current = currentScope();
  const scopes = [
    ...(isLimited() ? [] : [{ site: "", queue: "" }]),
    ...(board?.sites ?? []).map(({ name }) => ({ site: name, queue: "" })),
    ...me().queues.map((queue) => ({ site: "", queue })),
  ];
  const items = scopes.map((scope) => ({
    label: plain(scopeName(scope)),
    checked: scope.site === current.site && scope.queue === current.queue,
    onSelect: () => setQuery(scope),
  }));
  return html`<${Menu} label=${t("scope", { scope: scopeName(current) })} items=${items}>
    ${icon(current.queue ? "layers" : "globe")}<span class="clip name">${plain(scopeName(current))}</span>${icon("chevron-down", "s")}
  <//>`;
}

/** @param {{board?: wallboard.GetWallboardResponse, isStale: boolean, onTrendTable: () => void}} props */
export function Toolbar({ board, isStale, onTrendTable }) {
  const wallLabel = t(isWall() ? "exitFullScreen" : "fullScreen");
  return html`<header class="bar">
    <h1>${t("wallboard")}</h1>
    ${
      board &&
      (isStale
        ? html`<span class="badge warn">${icon("wifi-off")}${t("asOf", { time: time(board.wallMs, { second: "2-digit" }) })}</span>`
        : html`<span class="badge ok"><span class="dot" />${t("live")}</span>`)
    }
    ${(connection.info.value?.dev || board?.hasSample) && html`<span class="badge outline">${t("sampleData")}</span>`}
    ${board && html`<span class="muted sm clip">${t("figuresSince", { time: time(board.fromWallMs) })}</span>`}
    <${Clock} /><span class="divider" />
    <${ScopeMenu} board=${board} />
    <span class="muted sm control" aria-hidden="true">${t("trendsLabel")}</span>
    <div class="segments control" role="group" aria-label=${t("period")}>
      ${PERIODS.map(
        (minutes) => html`<button type="button" aria-pressed=${minutes === currentPeriod()}
          onClick=${() => setQuery({ minutes: String(minutes) })}>${duration(minutes * 60_000, minutes < 60 ? "short" : "long")}</button>`,
      )}
    </div>
    <button type="button" class="btn square control" aria-label=${t("trendTable")} title=${t("trendTable")} onClick=${onTrendTable}>${icon("list")}</button>
    <button type="button" class="btn square" aria-label=${wallLabel} title=${wallLabel} onClick=${toggleWall}>${icon(isWall() ? "minimize" : "maximize")}</button>
  </header>`;
}
