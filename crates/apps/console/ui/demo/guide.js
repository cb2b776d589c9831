// The panel that takes a newcomer through the demo.

import { preferences } from "../app/preferences.js";
import { icon } from "../components/icon.js";
import { LANGUAGES, language, staffLanguages } from "../lib/i18n.js";
import { html } from "../lib/preact.js";
import { ChannelDrill } from "./channel-drill.js";
import { Drill } from "./drill.js";
import { PageLink, SignInLink, openChat } from "./links.js";
import { t } from "./messages.js";
import { Surge } from "./surge.js";

/** @typedef {import("../lib/preact.js").Children} Children */

const THEMES = /** @type {const} */ ([
  ["", "monitor", "themeSystem"],
  ["light", "sun", "themeLight"],
  ["dark", "moon", "themeDark"],
]);

/** @param {{number: number, title: string, text: string, children: Children}} props */
function Step({ number, title, text, children }) {
  return html`<li>
    <span class="count" aria-hidden="true">${number}</span>
    <div><h3>${title}</h3><p class="soft">${text}</p>${children}</div>
  </li>`;
}

function Steps() {
  return html`<ol class="steps">
    <${Step} number=${1} title=${t("chatTitle")} text=${t("chatText")}>
      <div class="row actions">
        <button type="button" class="btn primary" onClick=${openChat}>${icon("message-circle")}${t("chatButton")}</button>
        <${PageLink} path=${`/widget?account=demo-bot&language=${language.value}`} class="btn ghost">${t("botButton")}<//>
      </div>
    <//>
    <${Step} number=${2} title=${t("answerTitle")} text=${t("answerText")}>
      <div class="row actions">
        <${SignInLink} user="mia" next="/inbox">${icon("headset")}${t("signInAs", { name: "Mia" })}<//>
        <${SignInLink} user="noah" next="/inbox" class="btn ghost">${t("orAs", { name: "Noah" })}<//>
      </div>
    <//>
    <${Step} number=${3} title=${t("drillTitle")} text=${t("drillText")}><${Drill} /><//>
    <${Step} number=${4} title=${t("continueTitle")} text=${t("continueText")}>
      <div class="row actions">
        <${SignInLink} user="supervisor" next="/wallboard">${icon("layout-dashboard")}${t("supervisor")}<//>
        <${SignInLink} user="admin" next="/cluster">${icon("server")}${t("admin")}<//>
      </div>
    <//>
    <${Step} number=${5} title=${t("channelTitle")} text=${t("channelText")}><${ChannelDrill} /><//>
    <${Step} number=${6} title=${t("surgeTitle")} text=${t("surgeText")}><${Surge} /><//>
  </ol>`;
}

function NoDemo() {
  return html`<div class="no-demo">
    <div class="banner warn" role="status">${icon("info")}<p><strong>${t("noDemoTitle")}</strong> ${t("noDemoText")}</p></div>
    <${SignInLink} user="admin" next="/settings" class="btn primary">${icon("settings")}${t("noDemoButton")}<//>
  </div>`;
}

function Preferences() {
  return html`<div class="row preferences">
    <label class="input">${icon("languages")}
      <select aria-label=${t("language")} value=${language.value}
        onChange=${(/** @type {{currentTarget: HTMLSelectElement}} */ event) => (preferences.language.value = event.currentTarget.value)}>
        ${staffLanguages().map((tag) => html`<option value=${tag} lang=${tag}>${LANGUAGES[tag]}</option>`)}
      </select>
    </label>
    <div class="segments end" role="group" aria-label=${t("theme")}>
      ${THEMES.map(
        ([theme, name, label]) => html`<button type="button" aria-label=${t(label)} title=${t(label)}
          aria-pressed=${theme === preferences.theme.value} onClick=${() => (preferences.theme.value = theme)}>${icon(name, "s")}</button>`,
      )}
    </div>
  </div>`;
}

/** @param {{hasChat: boolean}} props */
export function Guide({ hasChat }) {
  return html`<aside class="guide" data-theme="dark" aria-label=${t("guide")}>
    <p class="row product"><img src=${import.meta.resolve("../favicon.svg")} alt="" width="28" height="28" /><b>Antiphon</b><span class="badge accent">${t("demo")}</span></p>
    <h2>${t("guideTitle")}</h2>
    ${hasChat ? html`<${Steps} />` : html`<${NoDemo} />`}
    <${Preferences} />
  </aside>`;
}
