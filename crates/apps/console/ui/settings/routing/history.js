// The retained versions of the routing configuration.

import { navigate } from "../../app/router.js";
import { icon } from "../../components/icon.js";
import { badge, list } from "../../components/list.js";
import { Tabs } from "../../components/menu.js";
import { Page } from "../../components/page.js";
import { whenLoaded } from "../../components/states.js";
import { connection } from "../../lib/api/connection.js";
import { dateTime } from "../../lib/format.js";
import { useQuery } from "../../lib/hooks.js";
import { userName } from "../../lib/names.js";
import { html, useState } from "../../lib/preact.js";
import { changeText } from "./changes.js";
import { Editor, Source } from "./editor.js";
import { t } from "./messages.js";
import { Diff, review } from "./review.js";

/** @typedef {import("./config.js").Version} Version */

const PATH = "/settings/configuration";

const loadVersions = async () => (await connection.call("ClusterService/ListRoutingConfigs", {})).versions;
/** Version 0 is the active one. @param {Int64 | number} version */
const loadVersion = (version) => connection.call("ClusterService/GetRoutingConfig", { version });

function VersionList() {
  const edit = html`<a class="btn" href="${PATH}/editor">${icon("code")}${t("editor")}</a>`;
  return html`<${Page} title=${t("configuration")} text=${t("historyText")} actions=${edit}>
    ${whenLoaded(useQuery(loadVersions, []), (rows) =>
      list({
        label: t("configuration"),
        rows,
        name: ({ version }) => version,
        href: ({ version }) => `${PATH}/${version}`,
        columns: [
          [t("versionHeading"), ({ version }) => t("version", { version })],
          [
            t("appliedAt"),
            (row) => html`<span class="row num">
              ${dateTime(row.appliedWallMs)}${row === rows[0] && badge(t("active"), "ok")}
            </span>`,
          ],
          [t("appliedBy"), (row) => userName(row.appliedBy === "antiphon" ? "system" : row.appliedBy)],
          [
            t("changes"),
            (row) =>
              row.changes.map(changeText).join("; ") + (row.changesOmitted > 0 ? ` (+${row.changesOmitted})` : ""),
          ],
        ],
        empty: { icon: "history", title: t("noVersions") },
      }),
    )}
  <//>`;
}

/** @param {Version} target @param {Version} base */
function restore(target, base) {
  const title = t("restoreTitle", { version: target.version });
  const onRebase = (/** @type {Version} */ latest) => restore(target, latest);
  review({ title, base, toml: target.toml, revertTo: target.version, onRebase, onApplied: () => navigate(PATH) });
}

/** @param {{version: Int64}} props */
function VersionPage({ version }) {
  const [tab, setTab] = useState("changes");
  const query = useQuery(async () => {
    const [shown, active, versions] = await Promise.all([loadVersion(version), loadVersion(0), loadVersions()]);
    const older = versions.find((other) => Number(other.version) < Number(shown.version));
    return { shown, active, previous: older && (await loadVersion(older.version)) };
  }, [version]);
  const { data } = query;
  const actions =
    data &&
    (data.shown.version === data.active.version
      ? badge(t("active"), "ok")
      : html`<button type="button" class="btn" onClick=${() => restore(data.shown, data.active)}>
        ${icon("rotate-ccw")}${t("restore")}
      </button>`);
  return html`<${Page} title=${t("version", { version })} parent=${{ href: PATH, title: t("configuration") }} actions=${actions}>
    ${whenLoaded(
      query,
      ({ shown, previous }) => html`<div class="card editor">
        ${
          previous &&
          html`<${Tabs} label=${t("configuration")} selected=${tab} onSelect=${setTab}
            tabs=${[{ id: "changes", label: t("changesSince", { version: previous.version }) }, { id: "text", label: t("fullText") }]} />`
        }
        ${
          previous && tab === "changes"
            ? html`<${Diff} before=${previous.toml} after=${shown.toml} />`
            : html`<${Source} text=${shown.toml} label=${t("fullText")} />`
        }
      </div>`,
    )}
  <//>`;
}

/** @param {{record?: string}} props */
export function Configuration({ record }) {
  if (record === "editor") return html`<${Editor} parent=${{ href: PATH, title: t("configuration") }} />`;
  return record ? html`<${VersionPage} version=${/** @type {Int64} */ (record)} />` : html`<${VersionList} />`;
}
