// How the cluster screen interprets a status.

import assert from "node:assert/strict";
import { test } from "node:test";

import {
  groupsWithoutQuorum,
  isRecovering,
  nextFailures,
  situationOf,
} from "../../../crates/apps/console/ui/cluster/health.js";

const SITES = ["fra", "iad", "sin"];

/** Returns a status with one node in each site, of which the last leads both groups. */
function statusWith(...downSites) {
  const nodes = SITES.map((site) => ({ node: `${site}-1`, site, reachable: !downSites.includes(site) }));
  const members = nodes.map(({ node }) => ({ node, voter: true }));
  const groups = ["control", "c1"].map((group) => ({ group, leader: "sin-1", members, jointVoters: [] }));
  return { nodes, groups, health: ["HEALTH_OK", "HEALTH_DEGRADED"][downSites.length] ?? "HEALTH_DOWN" };
}

test("the worst condition describes the cluster", () => {
  assert.deepEqual(situationOf(statusWith()), { kind: "fine" });
  assert.deepEqual(situationOf(statusWith("fra")), { kind: "siteDown", sites: ["fra"] });
  assert.deepEqual(situationOf(statusWith("sin")), { kind: "electing", groups: ["c1"] });
  assert.deepEqual(situationOf(statusWith("fra", "sin")), { kind: "noQuorum", groups: ["c1"] });
});

test("nodes that send no status but still replicate have not lost their quorum", () => {
  const status = { ...statusWith("fra", "sin"), health: "HEALTH_DEGRADED" };
  status.groups[0].members[2].reachable = true;
  assert.deepEqual(situationOf(status), { kind: "siteDown", sites: ["fra", "sin"] });
});

test("a site that is recorded as down is recovering once one of its own nodes answers", () => {
  const view = { site: "fra", state: "SITE_STATE_DOWN" };
  assert.equal(isRecovering(statusWith("fra").nodes, view), false);
  assert.equal(isRecovering(statusWith().nodes, view), true);
  assert.equal(isRecovering(statusWith().nodes, { ...view, state: "SITE_STATE_ISOLATED" }), false);
  assert.deepEqual(situationOf({ ...statusWith(), stats: { sites: [view] } }), { kind: "recovering", sites: ["fra"] });
});

test("three sites survive one failure, and then no other", () => {
  const fatal = (status) =>
    nextFailures(status).flatMap(({ kind, site, stops }) => (stops.length > 0 ? (site ?? kind) : []));
  assert.deepEqual(fatal(statusWith()), ["twoSites"]);
  assert.deepEqual(fatal(statusWith("fra")), ["node", "iad", "sin", "twoSites"]);
});

test("a replica with a problem is not relied on after a further failure", () => {
  const status = statusWith();
  status.groups[1].members[0].problem = "is on a full disk";
  assert.deepEqual(groupsWithoutQuorum(status, [status.nodes[0]]), []);
  assert.deepEqual(groupsWithoutQuorum(status, [status.nodes[1]]), ["control", "c1"]);
});

test("a group that is changing its voters needs a majority of both sets", () => {
  const status = statusWith("fra");
  status.groups[1].jointVoters = [{ nodes: ["fra-1", "iad-1", "sin-1"] }, { nodes: ["fra-1", "iad-1"] }];
  assert.deepEqual(groupsWithoutQuorum(status, []), ["c1"]);
});

test("a node with a rolled-back disk has no vote", () => {
  const status = statusWith("fra");
  status.nodes[1].identityConflict = "IDENTITY_CONFLICT_ROLLED_BACK";
  assert.deepEqual(groupsWithoutQuorum(status, []), ["control", "c1"]);
});
