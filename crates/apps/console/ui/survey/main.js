// The page that a survey link opens. The token is in the address's fragment, which browsers send to no server.

import { connection } from "../lib/api/connection.js";
import { loadTexts, matchLanguage, startTranslation } from "../lib/i18n.js";
import { effect, html, render, signal } from "../lib/preact.js";
import { t as widgetText } from "../widget/messages.js";
import { Problem, applyAppearance, hostLanguages } from "../widget/parts.js";
import { Survey } from "./form.js";
import { t } from "./messages.js";

const TEXTS_PATIENCE_MS = 2_000;
const token = location.hash.slice(1);
const wantedLanguages = signal(hostLanguages());
/** @type {Record<string, "closed" | "invalid">} */
const OBSTACLES = { TOKEN_EXPIRED: "closed", NOT_FOUND: "closed", UNAUTHENTICATED: "invalid" };

/** @param {AbortSignal} signal */
async function load(signal) {
  const found = await connection.call("SurveyService/GetLinkedSurvey", { token }, { anonymous: true, signal });
  if (found.survey?.language) {
    wantedLanguages.value = [found.survey.language, ...navigator.languages];
    // The questions wait for their texts, so that they do not appear in another language first.
    await loadTexts(matchLanguage(wantedLanguages.value), ["widget", "customer"], TEXTS_PATIENCE_MS).catch(
      console.error,
    );
  }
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
await startTranslation(["widget", "customer"], () => wantedLanguages.value);
effect(() => {
  document.title = t("title");
});
render(html`<${Page} />`, document.body);
void connection.start();
