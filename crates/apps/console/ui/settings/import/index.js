// Moving from another help desk, and to one. The Get started page shows the same import.

import { icon } from "../../components/icon.js";
import { Page, PageSection } from "../../components/page.js";
import { ErrorBanner, whenLoaded } from "../../components/states.js";
import { plain } from "../../components/text/text.js";
import { fileSize } from "../../lib/api/attachments.js";
import { connection } from "../../lib/api/connection.js";
import { dateTime } from "../../lib/format.js";
import { useAction, useQuery } from "../../lib/hooks.js";
import { accountName } from "../../lib/names.js";
import { html, useState } from "../../lib/preact.js";
import { Part } from "../step.js";
import { t } from "./messages.js";
import { ImportProgress, isResumable, isUnfinished, stateName } from "./progress.js";
import { SourceForm, sourceName, start } from "./sources.js";
import { downloadExport, exportedBytes } from "./transfer.js";

/** @typedef {import("./sources.js").Plan} Plan */

const SHOWN_IMPORTS_MAX = 5;

async function load() {
  const [{ imports }, { channels }] = await Promise.all([
    connection.call("MigrationService/ListImports", {}),
    connection.call("ChannelService/ListChannels", {}),
  ]);
  return { imports, channels };
}

export function Download() {
  const action = useAction();
  const [excluded, setExcluded] = useState(/** @type {string[]} */ ([]));
  const sizeBytes = exportedBytes.value;
  const isBusy = sizeBytes !== undefined;
  const download = () => isBusy || action.run(() => downloadExport().then(setExcluded));
  const button = html`${isBusy && html`<span class="muted num">${fileSize(sizeBytes)}</span>`}
    <button type="button" class="btn" aria-busy=${isBusy} onClick=${download}>${icon("download")}${t("downloadExport")}</button>`;
  return html`<${PageSection} title=${t("export")} text=${t("exportText")} actions=${button}>
    ${excluded.length > 0 && html`<p class="toned warn" role="status">${t("excluded", { accounts: excluded.map(accountName).join(", ") })}</p>`}
    <${ErrorBanner} error=${action.error} />
  <//>`;
}

/** @param {{imports: migration.Import[], onOpen: (importId: string) => void}} props */
function History({ imports, onOpen }) {
  if (imports.length === 0) return null;
  return html`<${Part} title=${t("history")}>${imports.slice(0, SHOWN_IMPORTS_MAX).map(
    (job) => html`<div key=${job.importId} class="import-entry">
      <button type="button" class="btn small" onClick=${() => onOpen(job.importId)}>
        <span class="clip">${plain(sourceName(job))}</span>
      </button>
      <p class="muted sm">${stateName(job)} · ${dateTime(job.startedWallMs)}</p>
    </div>`,
  )}<//>`;
}

/** Shows the import that is under way, or the form for a new one. @param {{onChange?: () => void}} props */
export function Importer({ onChange }) {
  const query = useQuery(load, []);
  // The plan of a dry run stays, so that the import needs no second form. An empty ID selects the form.
  const [shown, setShown] = useState(/** @type {{importId?: string, plan?: Plan}} */ ({}));
  /** @param {Plan} plan @param {boolean} dryRun */
  async function begin(plan, dryRun) {
    setShown({ importId: await start(plan, dryRun), plan: dryRun ? plan : undefined });
  }
  return whenLoaded(query, ({ imports, channels }) => {
    const current = imports.find(isUnfinished) ?? imports.slice(0, 1).find(isResumable);
    const importId = shown.importId ?? current?.importId;
    const { plan } = shown;
    const aside = html`
      <${Part} title=${t("goodToKnow")}>
        <p class="soft">${t("sendsNothing")}</p><p class="soft">${t("repeatable")}</p><p class="soft">${t("noSignIn")}</p>
        <p class="soft">${t("neverImported")}</p>
      <//>
      <${History} imports=${imports} onOpen=${(id) => setShown({ importId: id })} />`;
    if (!importId) return html`<${SourceForm} channels=${channels} aside=${aside} onStart=${begin} />`;
    function refresh() {
      // The import stays on the screen after it has ended.
      setShown((old) => ({ importId, ...old }));
      query.reload();
      onChange?.();
    }
    return html`<${ImportProgress} key=${importId} importId=${importId} aside=${aside} onChange=${refresh}
      onImport=${plan && (() => begin(plan, false))} onClose=${() => setShown({ importId: "" })} />`;
  });
}

export function Import() {
  return html`<${Page} title=${t("title")} text=${t("intro")}><${Importer} /><//>`;
}
