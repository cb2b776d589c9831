// What customers searched for without finding an answer.

import { list } from "../components/list.js";
import { Page } from "../components/page.js";
import { PartialBanner, whenLoaded } from "../components/states.js";
import { languageName } from "../conversations/summary.js";
import { connection } from "../lib/connection.js";
import { dateTime, number } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { html } from "../lib/preact.js";
import { articleLanguage, startArticle } from "./draft.js";
import { t } from "./messages.js";
import { listLink } from "./parts.js";

/** @param {knowledge.FailedSearch} search */
function writeButton({ query, language }) {
  const write = () => startArticle({ title: query, questions: query }, { language: articleLanguage(language) });
  return html`<button type="button" class="btn small" onClick=${write}>${t("write")}</button>`;
}

export function Unanswered() {
  const query = useQuery((signal) => connection.call("KnowledgeService/ListFailedSearches", {}, { signal }), []);
  return html`<${Page} title=${t("unanswered")} text=${t("unansweredText")} parent=${listLink()}>
    ${whenLoaded(
      query,
      ({ searches, missingCells }) =>
        html`<${PartialBanner} cells=${missingCells} />${list({
          label: t("unanswered"),
          rows: searches,
          name: (search) => `${search.language} ${search.query}`,
          columns: [
            [t("searchedFor"), (search) => search.query],
            [t("language"), (search) => search.language && languageName(search.language)],
            [t("times"), (search) => number(search.count)],
            [t("lastAsked"), (search) => dateTime(search.lastWallMs)],
            [t("nextStep"), writeButton],
          ],
          empty: { icon: "circle-check", title: t("noUnanswered") },
        })}`,
    )}
  <//>`;
}
