// The page of Meridian Travel, a sample company.

import { icon } from "../components/icon.js";
import { number } from "../lib/format.js";
import { html } from "../lib/preact.js";
import { Devices } from "./devices.js";
import { openChat } from "./links.js";
import { t } from "./messages.js";
import { showsDevices } from "./simulation.js";

/** Each picture is a sun and three layers of landscape, which `demo.css` colors. */
const TRIPS = /** @type {const} */ ([
  {
    id: "lisbon",
    nights: 4,
    euros: 540,
    sun: [228, 62],
    layers: [
      "M0 112C40 84 84 80 130 100S240 122 300 104V170H0Z",
      "M0 126H300V131H0ZM78 52h6v92h-6ZM216 52h6v92h-6ZM81 54Q150 168 219 54Q250 112 300 122v3Q250 116 219 60Q150 174 81 60Q50 116 0 125v-3Q50 112 81 54Z",
      "M0 142Q38 134 75 142T150 142 225 142 300 142V170H0Z",
    ],
  },
  {
    id: "guilin",
    nights: 7,
    euros: 1290,
    sun: [84, 50],
    layers: [
      "M0 130C14 60 40 56 56 112 76 70 96 72 112 118 134 24 170 22 190 108 210 52 240 48 258 110 272 76 290 72 300 92V170H0Z",
      "M0 96C20 70 40 90 58 146H96C112 84 140 80 160 146H196C216 66 252 64 276 146H300V170H0Z",
      "M0 144H300V170H0Z",
    ],
  },
  {
    id: "alps",
    nights: 5,
    euros: 860,
    sun: [244, 44],
    layers: [
      "M0 118 44 76 70 98 136 26 160 66 176 56 226 108 262 80 300 112V170H0Z",
      "M0 132 60 104 118 134 192 96 252 128 300 116V170H0Z",
      "M0 148Q70 134 150 150T300 144V170H0ZM28 148l10-32 10 32ZM46 148l8-24 8 24ZM250 154l10-34 10 34Z",
    ],
  },
]);

/** @param {{trip: (typeof TRIPS)[number]}} props */
function Trip({ trip: { id, nights, euros, sun, layers } }) {
  const price = number(euros, { style: "currency", currency: "EUR", maximumFractionDigits: 0 });
  return html`<li class="card trip ${id}">
    <svg viewBox="0 0 300 170" aria-hidden="true">
      <circle cx=${sun[0]} cy=${sun[1]} r="22" />${layers.map((d) => html`<path d=${d} />`)}
    </svg>
    <div><h3>${t(id)}</h3><p class="muted">${t("offer", { count: nights, price })}</p></div>
  </li>`;
}

function Landscape() {
  return html`<svg class="landscape" viewBox="0 0 1040 460" preserveAspectRatio="xMaxYMax slice" aria-hidden="true">
    <circle class="halo" cx="800" cy="230" r="130" /><circle cx="800" cy="230" r="78" />
    <path d="M300 460 560 292 620 322 720 214 790 288 846 252 930 316 1040 226V460Z" />
    <path d="M0 440C240 430 400 400 560 356S760 372 860 344 980 312 1040 320V460H0Z" />
    <path d="M0 420C160 400 300 440 520 420S860 380 1040 408V460H0Z" />
    <g class="flight"><polyline points="640,150 700,122 770,100 850,84 912,77" /><polygon points="920,66 952,72 924,88 928,76" /></g>
  </svg>`;
}

/** @param {{hasChat: boolean}} props */
export function Company({ hasChat }) {
  return html`<main class="company">
    <div class="row masthead">
      <p class="row brand">${icon("globe")}Meridian Travel</p>
      <span class="badge outline end">${t("sample")}</span>
    </div>
    ${showsDevices.value && html`<${Devices} />`}
    <section class="cover">
      <${Landscape} />
      <h1>${t("headline")}</h1>
      <p>${t("lead")}</p>
      ${hasChat && html`<button type="button" class="btn primary" onClick=${openChat}>${t("askUs")}${icon("arrow-right")}</button>`}
    </section>
    <h2>${t("trips")}</h2>
    <ul class="trips">${TRIPS.map((trip) => html`<${Trip} trip=${trip} />`)}</ul>
  </main>`;
}
