// The page that a survey link opens. The token is in the address's fragment, which browsers send to no server.

import { connection } from "../lib/connection.js";
import { language, matchLanguage } from "../lib/i18n.js";
import { effect, html, render } from "../lib/preact.js";
import { t as widgetText } from "../widget/messages.js";
import { Problem, applyAppearance } from "../widget/parts.js";
import { Survey } from "./form.js";
import { t } from "./messages.js";

const token = location.hash.slice(1);
/** @type {Record<string, "closed" | "invalid">} */
const OBSTACLES = { TOKEN_EXPIRED: "closed", NOT_FOUND: "closed", UNAUTHENTICATED: "invalid" };

/** @param {AbortSignal} signal */
async function load(signal) {
  const found = await connection.call("SurveyService/GetLinkedSurvey", { token }, { anonymous: true, signal });
  if (found.survey?.language) language.value = matchLanguage([found.survey.language, ...navigator.languages]);
  return found;
}

/** @param {{requestId: string, answers: Partial<surveys.SurveyAnswers>}} request */
const answer = (request) =>
  connection.call("SurveyService/AnswerLinkedSurvey", { ...request, token }, { anonymous: true });

/** @param {import("../lib/hooks.js").Query<unknown>} query */
function fallback({ error, reload }) {
  if (!error) return html`<p class="credit" role="status">${t("loading")}</p>`;
  const obstacle = OBSTACLES[error.reason];
  return html`<${Problem} text=${t(obstacle ?? "failed")}>
    ${!obstacle && html`<button type="button" class="btn small" onClick=${reload}>${widgetText("retry")}</button>`}
  <//>`;
}

function Page() {
  return html`<main class="survey-page">
    <h1>${t("title")}</h1>
    <${Survey} title=${t("howWasService")} load=${load} answer=${answer} fallback=${fallback} />
    <p class="credit">${widgetText("poweredBy")}</p>
  </main>`;
}

// Another link that is opened in this tab differs only in its fragment, and so does not load the page.
addEventListener("hashchange", () => location.reload());
applyAppearance();
effect(() => void ([document.title, document.documentElement.lang] = [t("title"), language.value]));
render(html`<${Page} />`, document.body);
void connection.start();
