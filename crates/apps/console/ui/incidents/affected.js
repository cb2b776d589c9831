// The customers that an incident affected, and the one follow-up that they receive afterward.

import { field } from "../components/forms/draft.js";
import { showForm } from "../components/forms/form-dialogs.js";
import { icon } from "../components/icon.js";
import { textsField } from "../components/forms/languages.js";
import { badge, list, usePages } from "../components/list.js";
import { PartialBanner, whenLoaded } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { addressText } from "../customers/summary.js";
import { connection, newId } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { accountName } from "../lib/names.js";
import { html } from "../lib/preact.js";
import { LIMITS } from "../lib/server.js";
import { useRefresh } from "./data.js";
import { t } from "./messages.js";
import { isResolved } from "./model.js";
import { requireText } from "./parts.js";
import { Translations } from "./scripts.js";

const FOLLOW_UP_TONES = {
  FOLLOW_UP_STATE_PENDING: "neutral",
  FOLLOW_UP_STATE_QUEUED: "ok",
  FOLLOW_UP_STATE_UNREACHABLE: "warn",
};

/** @param {incidents.FollowUpState} state */
const followUpBadge = (state) =>
  state === "FOLLOW_UP_STATE_UNSPECIFIED" ? "" : badge(t(state), FOLLOW_UP_TONES[state]);

/** Says how many customers the follow-up goes to. @param {{incidentId: string}} props */
function Audience({ incidentId }) {
  const query = useQuery(
    (signal) => connection.call("IncidentService/GetIncidentReview", { incidentId }, { signal }),
    [incidentId],
  );
  return html`<div>${whenLoaded(
    query,
    ({ impact, missingCells }) => html`<div class="stack">
      <div class="banner warn">${icon("mail")}<p>${t("followUpAudience", { count: Number(impact?.customers ?? 0) })}</p></div>
      <${PartialBanner} cells=${missingCells} />
    </div>`,
  )}</div>`;
}

/** @param {string} incidentId @param {() => void} onSent */
export function showFollowUpForm(incidentId, onSent) {
  showForm({
    title: t("sendFollowUp"),
    description: t("fallbackText"),
    submitLabel: t("send"),
    wide: true,
    intro: html`<${Audience} incidentId=${incidentId} />`,
    initial: /** @type {incidents.FollowUp} */ ({ texts: {}, compensation: "" }),
    fields: [
      textsField("texts", LIMITS["incidents.FollowUp.texts.bytes"]),
      field("compensation", t("compensation"), {
        hint: t("compensationHint"),
        attributes: { maxlength: LIMITS["incidents.FollowUp.compensation.bytes"] },
      }),
    ],
    async submit(followUp) {
      requireText(followUp.texts);
      await connection.call("IncidentService/SendFollowUp", { requestId: newId(), incidentId, followUp });
      onSent();
    },
  });
}

/** @param {{incident: incidents.Incident}} props */
function FollowUp({ incident }) {
  const { followUp } = incident;
  if (!followUp) return html`<p class="soft">${t("affectedText")} ${!isResolved(incident) && t("followUpLater")}</p>`;
  return html`<div class="script">
    <p class="row"><b class="num">${t("followUp")}</b><span class="muted clip">${plain(followUp.compensation)}</span></p>
    <${Translations} texts=${followUp.texts} />
  </div>`;
}

/** @param {{incident: incidents.Incident}} props */
export function Affected({ incident }) {
  const { incidentId } = incident;
  const { query, footer, allRows } = usePages(
    (pageToken, signal) =>
      connection.call("IncidentService/ListAffectedCustomers", { incidentId, pageToken }, { signal }),
    (page) => page.customers,
  );
  useRefresh(query);
  return html`<${FollowUp} incident=${incident} />
    ${whenLoaded(
      query,
      ({ customers, missingCells }) =>
        html`<${PartialBanner} cells=${missingCells} />${list({
          label: t("affectedCustomers"),
          rows: customers,
          name: ({ conversationId }) => conversationId,
          href: ({ conversationId }) => `/inbox/all/${encodeURIComponent(conversationId)}`,
          columns: [
            [t("customer"), ({ displayName, customer }) => displayName || addressText({ address: customer })],
            [t("channel"), ({ account }) => accountName(account)],
            [t("followUp"), ({ followUp }) => followUpBadge(followUp)],
            [t("compensation"), ({ compensation }) => compensation],
          ],
          empty: { icon: "users", title: t("noAffected") },
          footer,
          allRows,
        })}`,
    )}`;
}
