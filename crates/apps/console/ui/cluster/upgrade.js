// The card with each node's version, and the confirmation that finalizes an upgrade.

import { Dialog } from "../components/dialog.js";
import { ExportButton } from "../components/export.js";
import { icon } from "../components/icon.js";
import { whenLoaded } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { toast } from "../components/toast.js";
import { connection, newId } from "../lib/api/connection.js";
import { UNKNOWN, number } from "../lib/format.js";
import { useQuery } from "../lib/hooks.js";
import { html, useState } from "../lib/preact.js";
import { t } from "./messages.js";

const REFRESH_MS = 5_000;
const STATES = /** @type {const} */ ({
  UPGRADE_STATE_UNSPECIFIED: undefined,
  UPGRADE_STATE_FINALIZED: ["upgradeFinalized", "ok"],
  UPGRADE_STATE_MIXED: ["upgradeMixed", "warn"],
  UPGRADE_STATE_READY_TO_FINALIZE: ["upgradeReady", "accent"],
});

/** @param {{upgrade: api.GetUpgradeResponse, reload: () => void}} props */
function Finalize({ upgrade, reload }) {
  const [requestId, setRequestId] = useState("");
  async function finalize() {
    const { machineVersion } = await connection.call("ClusterService/FinalizeUpgrade", { requestId });
    toast(t("finalized", { format: machineVersion }));
    reload();
  }
  return html`<button type="button" class="btn small primary" onClick=${() => setRequestId(newId())}>${t("finalize")}</button>
    ${
      requestId &&
      html`<${Dialog} title=${t("finalizeTitle")} description=${t("finalizeText")} submitLabel=${t("finalize")} danger
        onSubmit=${finalize} onClose=${() => setRequestId("")}>
        <div class="banner warn">
          ${icon("triangle-alert")}<p class="grow wrap">${t("finalizeWarning", { version: upgrade.oldestSoftwareVersion })}</p>
        </div>
      <//>`
    }`;
}

export function UpgradeCard() {
  const query = useQuery((signal) => connection.call("ClusterService/GetUpgrade", {}, { signal }), [], REFRESH_MS);
  const state = query.data && STATES[query.data.state];
  return html`<section class="card versions" aria-labelledby="cluster-versions">
    <header><h2 id="cluster-versions">${t("versions")}</h2>${state && html`<span class="badge end ${state[1]}">${t(state[0])}</span>`}
      ${query.data && html`<${ExportButton} class=${state ? "" : "end"} name=${t("versions")} />`}</header>
    ${whenLoaded(
      query,
      (upgrade) => html`<table class="table">
        <thead><tr><th scope="col">${t("node")}</th><th scope="col">${t("version")}</th><th scope="col" class="n">${t("newestFormat")}</th></tr></thead>
        <tbody>${upgrade.nodes.map(
          ({ node, softwareVersion, machineVersion }) => html`<tr key=${node}>
            <th scope="row" class="clip">${plain(node)}</th>
            <td class="clip">${plain(softwareVersion || UNKNOWN)}</td>
            <td class="n">${number(machineVersion)}</td>
          </tr>`,
        )}</tbody>
      </table>
      <footer>
        <p class="grow soft">${state && t(`${state[0]}Text`, { format: upgrade.machineVersion, version: upgrade.oldestSoftwareVersion })}</p>
        ${upgrade.state === "UPGRADE_STATE_READY_TO_FINALIZE" && html`<${Finalize} upgrade=${upgrade} reload=${query.reload} />`}
      </footer>`,
    )}
  </section>`;
}
