// The reports that are sent by email.

import { AddressWarning } from "../cluster/address-warning.js";
import { field } from "../components/forms/draft.js";
import { ExportButton } from "../components/export.js";
import { confirmAction, showForm } from "../components/forms/form-dialogs.js";
import { icon } from "../components/icon.js";
import { Menu } from "../components/menu.js";
import { t as common } from "../components/messages.js";
import { whenLoaded } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { ApiError } from "../lib/api/connect.js";
import { connection, newId } from "../lib/api/connection.js";
import { dateTime } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { accountName, optionsFor } from "../lib/names.js";
import { html } from "../lib/preact.js";
import { t as shared } from "../settings/messages.js";
import { t } from "./messages.js";
import { Card } from "./panels.js";

const PERIODS = /** @type {const} */ (["REPORT_INTERVAL_DAY", "REPORT_INTERVAL_WEEK", "REPORT_INTERVAL_MONTH"]);

/**
 * Edits a subscription, or adds one for the table on screen.
 * @param {reporting.ListReportSubscriptionsResponse} listed @param {import("./state.js").View} view @param {() => void} reload
 * @param {reporting.ReportSubscription} [existing]
 */
function edit({ subscriptions, emailAccounts, suggestedAccount }, view, reload, existing) {
  const query = { ...view.tableQuery, fromDate: "", toDate: "" };
  showForm({
    title: existing ? shared("edit") : t("emailReport"),
    description: existing ? undefined : t("emailReportText"),
    intro: html`<${AddressWarning} isSent />`,
    initial: {
      name: "",
      query,
      period: PERIODS[1],
      sendHour: 8,
      account: suggestedAccount,
      recipients: [],
      ...existing,
    },
    fields: [
      field("name", shared("name"), { attributes: { required: true, maxlength: 80, readonly: !!existing } }),
      field("period", t("frequency"), { options: PERIODS.map((period) => [period, t(period)]) }),
      field("sendHour", t("sendHour", { zone: existing?.query?.timeZone ?? view.timeZone }), {
        kind: "number",
        attributes: { required: true, min: 0, max: 23 },
      }),
      field("account", t("sender"), {
        options: optionsFor(emailAccounts, accountName),
        attributes: { required: true },
      }),
      field("recipients", t("recipients"), {
        kind: "lines",
        hint: shared("onePerLine"),
        attributes: { required: true },
      }),
    ],
    async submit(subscription) {
      if (!existing && subscriptions.some(({ name }) => name === subscription.name))
        throw new ApiError({ message: t("nameTaken") });
      await connection.call("ReportService/SetReportSubscription", { requestId: newId(), subscription });
      reload();
    },
  });
}

/** @param {{view: import("./state.js").View}} props */
export function Subscriptions({ view }) {
  const query = useQuery((signal) => connection.call("ReportService/ListReportSubscriptions", {}, { signal }), []);
  const { data, reload } = query;
  /** @param {string} name */
  const remove = (name) =>
    confirmAction(shared("removeQuestion", { name }), shared("irreversible"), common("remove"), () =>
      connection.call("ReportService/DeleteReportSubscription", { requestId: newId(), name }).then(reload),
    );
  /** @param {reporting.ReportSubscription} subscription */
  const row = (subscription) => html`<tr key=${subscription.name}>
    <th scope="row"><span class="key clip">${plain(subscription.name)}</span></th>
    <td>${t(PERIODS.find((period) => period === subscription.period) ?? PERIODS[0])}</td>
    <td class="text">${plain(subscription.recipients.join(", "))}</td>
    <td class="text">${dateTime(subscription.nextWallMs)}${subscription.lastError && html`<p class="toned bad sm">${plain(subscription.lastError)}</p>`}</td>
    <td class="n"><${Menu} class="btn small square ghost" label=${common("actionsFor", { name: subscription.name })} items=${[
      { label: shared("edit"), icon: "pencil", onSelect: () => data && edit(data, view, reload, subscription) },
      { label: common("remove"), icon: "trash-2", onSelect: () => remove(subscription.name) },
    ]}>${icon("ellipsis")}<//></td>
  </tr>`;
  const add = html`<button type="button" class="btn small" disabled=${!data?.emailAccounts.length} onClick=${() => data && edit(data, view, reload)}>
    ${icon("mail")}${t("emailReport")}
  </button>${!!data?.subscriptions.length && html`<${ExportButton} name=${t("deliveries")} />`}`;
  return html`<${Card} title=${t("deliveries")} class="deliveries" aside=${add}>
    ${whenLoaded(query, ({ subscriptions, emailAccounts }) =>
      subscriptions.length === 0
        ? html`<p class="body muted">${t(emailAccounts.length > 0 ? "noDeliveries" : "noMailbox")}</p>`
        : html`<div class="rows"><table class="table">
          <thead><tr>
            ${[shared("name"), t("frequency"), t("recipients"), t("nextEmail")].map((name) => html`<th scope="col">${name}</th>`)}
            <th scope="col"><span class="sr">${common("actions")}</span></th>
          </tr></thead>
          <tbody>${subscriptions.map(row)}</tbody>
        </table></div>`,
    )}
  <//>`;
}
