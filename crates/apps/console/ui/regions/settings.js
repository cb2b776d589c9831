// The settings section for customer regions: their patience, and each one's profile.

import { t as app } from "../app/messages.js";
import { navigate } from "../app/router.js";
import { field, named } from "../components/forms/draft.js";
import { confirmAction } from "../components/forms/form-dialogs.js";
import { icon } from "../components/icon.js";
import { badge, list } from "../components/list.js";
import { t as common } from "../components/messages.js";
import { Page, PageSection, RevisionForm } from "../components/page.js";
import { ErrorBanner, PartialBanner, whenLoaded } from "../components/states.js";
import { ApiError } from "../lib/api/connect.js";
import { connection, newId } from "../lib/api/connection.js";
import { UNKNOWN, dateTime, number, stopwatch } from "../lib/format.js";
import { useAction, useQuery } from "../lib/hooks.js";
import { siteName } from "../lib/names.js";
import { html } from "../lib/preact.js";
import { LIMITS } from "../lib/server.js";
import { t as shared } from "../settings/messages.js";
import { t } from "./messages.js";

const PATH = "/settings/sites/regions";

const loadRegions = () => connection.call("RegionService/ListRegions", {});
/** @param {number | undefined} seconds */
const wait = (seconds) => (seconds ? stopwatch(seconds * 1000) : UNKNOWN);

/** @param {regions.RegionProfile | undefined} profile @returns {import("../components/page.js").FieldGroup[]} */
function groups(profile) {
  /** An override, which is empty while the time follows from the estimate. @param {keyof regions.RegionTimes} key */
  const override = (key) =>
    field(`overrides.${key}`, t(key), {
      kind: "number",
      hint: t(`${key}Hint`),
      read: () => profile?.overrides?.[key] || undefined,
      attributes: { min: 1, max: LIMITS["regions.RegionTimes.answer_within_s.max"], placeholder: shared("automatic") },
    });
  const required = { required: true };
  return [
    {
      title: t("card"),
      text: t("cardText"),
      fields: [
        field("name", shared("name"), { attributes: required }),
        field("timeZone", t("timeZone"), { options: named(["UTC", ...Intl.supportedValuesOf("timeZone")]) }),
        field("formOfAddress", t("formOfAddress"), { kind: "textarea" }),
        field("holidays", t("holidays"), {
          kind: "rows",
          rows: {
            addLabel: t("addHoliday"),
            max: LIMITS["regions.RegionProfile.holidays.items"],
            columns: [
              { key: "date", label: t("date"), attributes: { ...required, type: "date" } },
              { key: "name", label: t("holiday"), share: 2, attributes: required },
            ],
          },
        }),
      ],
    },
    { title: t("target"), text: t("targetText"), fields: [override("answerWithinS")] },
    {
      title: t("holdingMessage"),
      text: t("holdingText"),
      fields: [
        field("postsHoldingMessage", t("postHoldingMessage"), { kind: "flag" }),
        override("holdingAfterS"),
        field("holdingMessages", t("messages"), {
          kind: "rows",
          hint: t("messagesHint"),
          rows: {
            addLabel: t("addMessage"),
            max: LIMITS["regions.RegionProfile.holding_messages.items"],
            isOrdered: true,
            columns: [
              { key: "language", label: t("language"), attributes: { ...required, placeholder: "en" } },
              { key: "text", label: shared("text"), share: 4, isMultiline: true, attributes: required },
            ],
          },
        }),
      ],
    },
    {
      title: t("callback"),
      text: t("callbackText"),
      fields: [field("suggestsCallback", t("suggestCallback"), { kind: "flag" }), override("callbackAfterS")],
    },
  ];
}

/** @param {{record?: string}} props */
export function RegionPage({ record: region = "" }) {
  async function load() {
    const found = (await loadRegions()).regions.find((candidate) => candidate.region === region);
    if (!found) throw new ApiError({ message: t("noRegion") });
    return { settings: found.profile, revision: found.revision };
  }
  /** @param {regions.RegionProfile} profile @param {Int64} revision */
  const save = (profile, revision) =>
    connection.call("RegionService/SetRegionProfile", { requestId: newId(), region, profile, revision });
  const query = useQuery(load, [region]);
  return html`<${Page} title=${query.data?.settings?.name || siteName(region)} parent=${{ href: PATH, title: app("regions") }}>
    ${whenLoaded(query, (initial) => html`<${RevisionForm} initial=${initial} load=${load} save=${save} onSaved=${query.reload} groups=${groups(initial.settings)} />`)}
  <//>`;
}

export function RegionList() {
  const [query, action] = [useQuery(loadRegions, []), useAction()];
  const estimate = () =>
    action.run(() => connection.call("RegionService/EstimatePatience", { requestId: newId() }).then(query.reload));
  /** @param {string} region */
  const remove = (region) =>
    confirmAction(shared("removeQuestion", { name: siteName(region) }), shared("irreversible"), common("remove"), () =>
      connection.call("RegionService/DeleteRegionProfile", { requestId: newId(), region }).then(query.reload),
    );
  const actions = html`${query.data?.hasSample && badge(common("sampleData"), "outline")}
    <button type="button" class="btn" aria-busy=${action.busy} onClick=${estimate}>${icon("refresh-cw")}${t("estimateNow")}</button>`;
  return html`<${PageSection} title=${app("regions")} text=${t("regionsText")} actions=${actions}>
    <${ErrorBanner} error=${action.error} />
    ${whenLoaded(
      query,
      ({ regions, missingSites, estimatedWallMs }) =>
        html`<${PartialBanner} cells=${missingSites} />${list({
          label: app("regions"),
          rows: regions,
          name: ({ region, profile }) => profile?.name || siteName(region),
          href: ({ region }) => `${PATH}/${encodeURIComponent(region)}`,
          columns: [
            [t("region"), ({ region, profile }) => profile?.name || siteName(region)],
            [
              t("abandoned"),
              ({ estimate }) => (estimate ? `${number(estimate.abandoned)} / ${number(estimate.offered)}` : ""),
            ],
            [t("patience"), ({ estimate }) => (estimate?.patienceS ? wait(estimate.patienceS) : t("tooLittleData"))],
            [t("target"), ({ times }) => wait(times?.answerWithinS)],
            [
              t("holdingMessage"),
              ({ profile, times }) =>
                profile?.postsHoldingMessage ? wait(times?.holdingAfterS) : badge(shared("off")),
            ],
            [
              t("callback"),
              ({ profile, times }) => (profile?.suggestsCallback ? wait(times?.callbackAfterS) : badge(shared("off"))),
            ],
          ],
          actions: ({ region, revision }) => [
            {
              label: shared("edit"),
              icon: "pencil",
              onSelect: () => navigate(`${PATH}/${encodeURIComponent(region)}`),
            },
            revision !== "0" && { label: common("remove"), icon: "trash-2", onSelect: () => remove(region) },
          ],
          empty: { icon: "globe", title: shared("nothingYet") },
          footer:
            Number(estimatedWallMs) > 0 &&
            html`<footer class="muted">${t("estimatedAt", { time: dateTime(estimatedWallMs) })}</footer>`,
        })}`,
    )}
  <//>`;
}
