// The test panel: what a bot would reply to a message, and why.

import { formValues } from "../../components/dialog.js";
import { Checkbox, Field, Select } from "../../components/forms/field.js";
import { badge } from "../../components/list.js";
import { ErrorBanner } from "../../components/states.js";
import { MessageText, plain } from "../../components/text/text.js";
import { connection } from "../../lib/api/connection.js";
import { percent } from "../../lib/format.js";
import { useAction } from "../../lib/hooks.js";
import { LANGUAGES, language as consoleLanguage, stripBidiControls } from "../../lib/i18n.js";
import { html, useId, useState } from "../../lib/preact.js";
import { t } from "./messages.js";

/** The lines at the end of a bot's message that list its choices on channels without buttons. */
const CHOICE_LINES = /\n(\n\[[\d-]\] [^\n]*)+$/;

/** @type {Partial<Record<bots.TestOutcome, string>>} */
const TONES = { TEST_OUTCOME_ANSWER: "ok", TEST_OUTCOME_HANDOFF: "warn" };

/** @param {{title: string, candidates: bots.TestCandidate[], threshold?: number}} props The meters mark `threshold`. */
function Candidates({ title, candidates, threshold }) {
  if (candidates.length === 0) return null;
  return html`<h3>${title}</h3><ul class="candidates" aria-label=${title}>${candidates.map(
    ({ title: name, url, example, confidencePercent }) => html`<li>
      <div class="row">
        <span class="grow wrap">${url ? html`<a class="link" href=${url} target="_blank" rel="noopener">${plain(name)}</a>` : plain(name)}</span>
        <span class="num medium">${percent(confidencePercent / 100)}</span>
      </div>
      <span class="meter ${threshold ? "goal" : ""} ${threshold && confidencePercent >= threshold ? "ok" : "accent"}"
        style=${{ "--value": `${confidencePercent}%`, "--goal": `${threshold ?? 0}%` }} />
      ${example && html`<p class="muted sm wrap">${t("closestExample", { example: stripBidiControls(example) })}</p>`}
    </li>`,
  )}</ul>`;
}

/** @param {{result: bots.TestBotResponse, lang: string, usesThresholds: boolean}} props */
function Result({ result, lang, usesThresholds }) {
  const { outcome, intent, reply, choices, articles, action, handoffReason, answerThresholdPercent } = result;
  if (outcome === "TEST_OUTCOME_UNSPECIFIED" || intent === "MESSAGE_INTENT_UNSPECIFIED") return null;
  const thresholds = {
    answer: percent(answerThresholdPercent / 100),
    offer: percent(result.offerThresholdPercent / 100),
  };
  const detail = action || handoffReason;
  return html`<p class="wrap">${badge(t(outcome), TONES[outcome] ?? "accent")} ${detail && plain(detail)}</p>
    ${reply && html`<div class="bot-reply"><${MessageText} text=${reply.replace(CHOICE_LINES, "")} lang=${lang} /></div>`}
    ${choices.length > 0 && html`<ul class="bot-reply-choices" aria-label=${t("choices")}>${choices.map((label) => html`<li>${plain(label)}</li>`)}</ul>`}
    <dl class="facts"><dt>${t("understoodAs")}</dt><dd>${t(intent)}</dd></dl>
    <${Candidates} title=${t("articles")} candidates=${articles} threshold=${usesThresholds ? answerThresholdPercent : undefined} />
    ${articles.length > 0 && html`<p class="muted sm">${usesThresholds ? t("thresholdsText", thresholds) : t("modelText")}</p>`}
    <${Candidates} title=${t("procedures")} candidates=${result.procedures} />`;
}

/** @param {{account: string, isLlm: boolean}} props `isLlm` is about the saved bot. */
export function TestPanel({ account, isLlm }) {
  const id = useId();
  const action = useAction();
  const [language, setLanguage] = useState(consoleLanguage.value);
  const [shown, setShown] = useState(/** @type {Parameters<typeof Result>[0] | undefined} */ (undefined));
  /** @param {SubmitEvent} event */
  function submit(event) {
    event.preventDefault();
    const { text, verified } = formValues(event);
    void action.run(async () => {
      setShown(undefined);
      const request = { account, text, language, verified: !!verified };
      const result = await connection.call("BotService/TestBot", request, { timeoutMs: 20_000 });
      setShown({ result, lang: language, usesThresholds: !isLlm });
    });
  }
  return html`<section class="card bot-test" aria-labelledby=${id}>
    <div><h2 id=${id}>${t("test")}</h2><p class="muted">${t("testText")}</p></div>
    <form onSubmit=${submit}>
      <${Field} name="text" label=${t("testMessage")} required maxlength="600" pattern=".*\\S.*" dir="auto" autocomplete="off" />
      <${Select} label=${t("testLanguage")} value=${language} options=${Object.entries(LANGUAGES)} onChange=${setLanguage} />
      <${Checkbox} name="verified" label=${t("testVerified")} />
      <button class="btn" aria-busy=${action.busy}>${t("testSubmit")}</button>
    </form>
    <${ErrorBanner} error=${action.error} />
    <div role="status">${shown && html`<${Result} ...${shown} />`}</div>
  </section>`;
}
