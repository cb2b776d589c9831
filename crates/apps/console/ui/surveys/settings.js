// How a channel account surveys its customers.

import { AddressWarning } from "../cluster/address-warning.js";
import { field } from "../components/forms/draft.js";
import { RevisionForm } from "../components/page.js";
import { whenLoaded } from "../components/states.js";
import { connection, newId } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";
import { html } from "../lib/preact.js";
import { LIMITS } from "../lib/server.js";
import { t } from "./messages.js";

/** @param {number} score */
const limitText = (score) => (score ? t("scoreOrLower", { score }) : t("never"));

/** @param {boolean} canInvite @returns {import("../components/page.js").FieldGroup[]} */
function groups(canInvite) {
  return [
    {
      title: t("invitations"),
      text: t("invitationsText"),
      fields: !canInvite
        ? []
        : [
            field("invitations", t("sendInvitations"), { kind: "flag" }),
            field("invitationIntervalHours", t("interval"), {
              kind: "number",
              attributes: {
                min: 0,
                max: LIMITS["surveys.SurveySettings.invitation_interval_hours.max"],
                required: true,
              },
            }),
          ],
    },
    {
      title: t("followUps"),
      text: t("followUpsText"),
      fields: [
        field("followUpScoreMax", t("followUpFor"), {
          kind: "number",
          options: [0, 1, 2, 3].map((score) => [String(score), limitText(score)]),
        }),
      ],
    },
  ];
}

/** @param {{account: string, hasProvider: boolean}} props */
export function SurveySettings({ account, hasProvider }) {
  const load = () => connection.call("SurveyService/GetSurveySettings", { account });
  /** @param {surveys.SurveySettings} settings @param {Int64} revision */
  const save = (settings, revision) =>
    connection.call("SurveyService/SetSurveySettings", { requestId: newId(), account, settings, revision });
  return html`<p class="soft intro">${t("settingsText")}</p>
    ${hasProvider && html`<${AddressWarning} isSent />`}
    ${whenLoaded(
      useQuery(load, [account]),
      (initial) => html`<${RevisionForm} initial=${initial} load=${load} save=${save}
        groups=${groups(hasProvider || !!initial.settings?.invitations)} />`,
    )}`;
}
