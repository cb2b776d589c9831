// The table of Raft groups, with each node's part in each group.

import { ExportButton } from "../components/export.js";
import { icon } from "../components/icon.js";
import { number, percent } from "../lib/format.js";
import { siteName } from "../lib/names.js";
import { html } from "../lib/preact.js";
import { findNode, isCaughtUp, isLed } from "./health.js";
import { t } from "./messages.js";
import { groupTitle } from "./names.js";

/** @param {{transfer: api.SnapshotTransfer}} props */
function Transfer({ transfer }) {
  const total = Number(transfer.totalBytes);
  const progress = percent(total > 0 ? Math.min(Number(transfer.receivedBytes) / total, 1) : 0);
  return transfer.lastError
    ? html`<span class="vote bad">${icon("circle-x", "s")}${t("copyFailing", { progress })}</span>`
    : html`<span class="vote warn">${icon("refresh-cw", "s")}${t("copying", { progress })}</span>`;
}

/** @param {{group: api.GroupView, node: api.NodeView}} props */
function Vote({ group, node }) {
  const member = group.members.find((candidate) => candidate.node === node.node);
  if (!member) return html`<span class="vote none">${t("noReplica")}</span>`;
  if (!node.reachable && !member.reachable)
    return html`<span class="vote bad">${icon("unplug", "s")}${t("unreachable")}</span>`;
  if (member.halted) return html`<span class="vote bad">${icon("circle-x", "s")}${t("halted")}</span>`;
  if (member.node === group.leader) return html`<span class="vote leader">${icon("crown", "s")}${t("leader")}</span>`;
  if (member.transfer) return html`<${Transfer} transfer=${member.transfer} />`;
  const lag = t("lag", { entries: number(member.reachable ? member.lag : undefined) });
  if (!member.voter) return html`<span class="vote none">${t("noVote")} · ${lag}</span>`;
  if (!isCaughtUp(member)) return html`<span class="vote warn">${icon("refresh-cw", "s")}${lag}</span>`;
  return html`<span class="vote">${icon("check", "s")}${lag}</span>`;
}

/** @param {{status: import("./health.js").Status}} props */
export function Groups({ status }) {
  const { nodes, groups } = status;
  const column = (/** @type {number} */ at) => (nodes[at - 1]?.site === nodes[at]?.site ? "at" : "at first");
  /** @param {api.GroupView} group */
  const row = (group) => html`<tr key=${group.group}>
    <th scope="row">
      <b class="clip">${groupTitle(group.group)}</b>
      ${
        isLed(status, group)
          ? html`<span class="clip xs muted">${t("ledFrom", { name: siteName(findNode(status, group.leader)?.site ?? ""), term: number(group.term) })}</span>`
          : html`<span class="clip xs toned bad">${t("noLeader")}</span>`
      }
    </th>
    <td class="n">${number(group.committed)}</td>
    ${nodes.map((node, at) => html`<td key=${node.node} class=${column(at)}><${Vote} group=${group} node=${node} /></td>`)}
  </tr>`;
  return html`<div class="card raft">
    <header><h2 id="cluster-groups">${t("groups")}</h2><p class="clip muted sm">${t("groupsText")}</p>
      <${ExportButton} class="end" name=${t("groups")} /></header>
    <div class="matrix" role="region" aria-labelledby="cluster-groups" tabindex="0">
      <table class="table">
        <thead><tr>
          <th scope="col">${t("group")}</th><th scope="col" class="n">${t("commitIndex")}</th>
          ${nodes.map(({ node }, at) => html`<th key=${node} scope="col" class=${column(at)}>${node}</th>`)}
        </tr></thead>
        <tbody>${groups.map(row)}</tbody>
      </table>
    </div>
  </div>`;
}
