// The settings section for how each channel account surveys its customers.

import { field } from "../components/draft.js";
import { badge, list } from "../components/list.js";
import { Page, RevisionForm } from "../components/page.js";
import { whenLoaded } from "../components/states.js";
import { refreshAccounts } from "../inbox/channels.js";
import { connection, newId } from "../lib/connection.js";
import { useQuery } from "../lib/hooks.js";
import { accountName } from "../lib/names.js";
import { html } from "../lib/preact.js";
import { LIMITS } from "../lib/server.js";
import { t as shared } from "../settings/messages.js";
import { t } from "./messages.js";

const PATH = "/settings/surveys";

/** @param {string} account */
const loadSettings = (account) => connection.call("SurveyService/GetSurveySettings", { account });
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

/** @param {{account: string}} props */
function AccountPage({ account }) {
  const load = () => loadSettings(account);
  /** @param {surveys.SurveySettings} settings @param {Int64} revision */
  const save = (settings, revision) =>
    connection.call("SurveyService/SetSurveySettings", { requestId: newId(), account, settings, revision });
  const query = useQuery((signal) => Promise.all([load(), refreshAccounts(signal)]), [account]);
  return html`<${Page} title=${accountName(account)} parent=${{ href: PATH, title: t("surveys") }}>
    ${whenLoaded(
      query,
      ([initial, accounts]) => html`<${RevisionForm} initial=${initial} load=${load} save=${save}
        groups=${groups(!!initial.settings?.invitations || accounts.some((candidate) => candidate.account === account && candidate.adapter))} />`,
    )}
  <//>`;
}

function AccountList() {
  const query = useQuery(
    async (signal) =>
      Promise.all(
        (await refreshAccounts(signal)).map(async ({ account, adapter }) => ({
          account,
          adapter,
          ...(await loadSettings(account)),
        })),
      ),
    [],
  );
  return html`<${Page} title=${t("surveys")} text=${t("settingsText")}>
    ${whenLoaded(query, (rows) =>
      list({
        label: t("surveys"),
        rows,
        name: ({ account }) => accountName(account),
        href: ({ account }) => `${PATH}/${encodeURIComponent(account)}`,
        columns: [
          [shared("channelAccount"), ({ account }) => accountName(account)],
          [
            t("invitations"),
            ({ adapter, settings }) =>
              settings?.invitations ? badge(shared("on"), "ok") : adapter && badge(shared("off")),
          ],
          [t("followUpFor"), ({ settings }) => limitText(settings?.followUpScoreMax ?? 0)],
        ],
        empty: { icon: "star", title: shared("nothingYet") },
      }),
    )}
  <//>`;
}

/** @param {{record?: string}} props */
export function SurveySettings({ record }) {
  return record ? html`<${AccountPage} account=${record} />` : html`<${AccountList} />`;
}
