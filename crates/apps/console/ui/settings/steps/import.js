// The step "Import from another help desk".

import { connection } from "../../lib/api/connection.js";
import { html } from "../../lib/preact.js";
import { Importer } from "../import/index.js";
import { t } from "../import/messages.js";
import { isUnfinished, stateName } from "../import/progress.js";
import { sourceName } from "../import/sources.js";

/** @type {import("../step.js").Step} */
export const step = {
  async progress() {
    const { imports } = await connection.call("MigrationService/ListImports", {});
    const done = imports.find((job) => job.state === "IMPORT_STATE_DONE" && !job.dryRun);
    const running = imports.find(isUnfinished);
    const summary = running ? stateName(running) : done && t("importedFrom", { name: sourceName(done) });
    return { isDone: !!done, summary };
  },
  isOptional: true,
  View: ({ onChange }) => html`<${Importer} onChange=${onChange} />`,
};
