// The quality screen: the lists of reviews and calibrations, one review, and the settings.

import { route, setQuery } from "../app/router.js";
import { hasRole, me } from "../app/session.js";
import { Select } from "../components/forms/field.js";
import { icon } from "../components/icon.js";
import { list, usePages } from "../components/list.js";
import { DefinitionsLink } from "../components/measure-link.js";
import { Tabs } from "../components/menu.js";
import { Page, PageScreen } from "../components/page.js";
import { PartialBanner, whenLoaded } from "../components/states.js";
import { connection } from "../lib/api/connection.js";
import { dateTime } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { queueName } from "../lib/names.js";
import { html } from "../lib/preact.js";
import { t } from "./messages.js";
import { ReviewPage } from "./review.js";
import { scoreBadge, stateBadge } from "./scorecard.js";
import { Settings } from "./settings.js";

/** The filter of each tab. @satisfies {Record<string, Partial<quality.ListReviewsRequest>>} */
const VIEWS = {
  all: {},
  toReview: { state: "REVIEW_STATE_PENDING" },
  appeals: { state: "REVIEW_STATE_APPEALED" },
  calibrations: { calibration: true },
};
const VIEW_NAMES = /** @type {(keyof typeof VIEWS)[]} */ (Object.keys(VIEWS));

/** @param {{filter: Partial<quality.ListReviewsRequest>}} props */
function Reviews({ filter }) {
  const { query, footer, allRows } = usePages(
    (pageToken, signal) => connection.call("QualityService/ListReviews", { ...filter, pageToken }, { signal }),
    (page) => page.reviews,
  );
  const hint = filter.calibration ? "noCalibrationsText" : hasRole("ROLE_SUPERVISOR") ? "emptyText" : "emptyAgentText";
  return whenLoaded(
    query,
    ({ reviews, missingCells }) => html`
      <${PartialBanner} cells=${missingCells} />
      ${list({
        label: t("reviews"),
        rows: reviews,
        name: (review) => review.reviewId,
        href: (review) => `/quality/${review.reviewId}`,
        columns: [
          [t("agent"), (review) => review.agentName],
          [t("queue"), (review) => queueName(review.queue)],
          [t("reason"), (review) => t(review.reason)],
          [t("selected"), (review) => dateTime(review.createdWallMs)],
          [t("reviewers"), (review) => review.evaluations.map(({ reviewerName }) => reviewerName).join(", ")],
          [t("state"), stateBadge],
          [t("score"), (review) => (review.score === undefined ? "" : scoreBadge(review))],
        ],
        empty: { icon: "badge-check", title: t("empty"), text: t(hint) },
        footer,
        allRows,
      })}`,
  );
}

function ReviewerList() {
  const { query } = route.value;
  const [view, agent] = [VIEW_NAMES.find((name) => name === query.get("view")) ?? "all", query.get("agent") ?? ""];
  const directory = useQuery((signal) => connection.call("DeskService/GetDirectory", {}, { signal }), []).data;
  const agents = [...(directory?.colleagues ?? []), me()].filter((colleague) => colleague.agent);
  const isUnlimited = me().sites.length + me().queues.length === 0;
  const actions =
    isUnlimited && html`<a class="btn" href="/quality/settings">${icon("sliders-horizontal")}${t("settings")}</a>`;
  return html`<${Page} title=${t("quality")} actions=${html`<${DefinitionsLink} />${actions}`}>
    <div class="toolbar">
      <${Tabs} label=${t("reviews")} tabs=${VIEW_NAMES.map((id) => ({ id, label: t(id) }))} selected=${view}
        onSelect=${(/** @type {string} */ id) => setQuery({ view: id })} />
      <${Select} label=${t("agent")} value=${agent} onChange=${(chosen) => setQuery({ agent: chosen })}
        options=${[["", t("all")], ...agents.map((user) => [user.agent, user.displayName])]} />
    </div>
    <${Reviews} key="${view} ${agent}" filter=${{ ...VIEWS[view], agent }} />
  <//>`;
}

/** @param {{id?: string}} props */
function CurrentPage({ id }) {
  if (id) return id === "settings" ? html`<${Settings} />` : html`<${ReviewPage} id=${id} />`;
  return hasRole("ROLE_SUPERVISOR")
    ? html`<${ReviewerList} />`
    : html`<${Page} title=${t("myReviews")} actions=${html`<${DefinitionsLink} />`}><${Reviews} filter=${{}} /><//>`;
}

export function Screen() {
  const [, id] = route.value.segments;
  return html`<${PageScreen} class="quality" path=${id}><${CurrentPage} key=${id} id=${id} /><//>`;
}
