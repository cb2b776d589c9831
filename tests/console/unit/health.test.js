// How the cluster screen interprets a status.

import assert from "node:assert/strict";
import { test } from "node:test";

import {
  groupsWithoutQuorum,
  isLed,
  isRecovering,
  nextFailures,
  sitesOf,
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

/** Returns the status of a cluster that serves although two sites send no status. Raft hears from the `heard` nodes. */
function servingWith(silentSites, heard) {
  const status = { ...statusWith(...silentSites), health: "HEALTH_DEGRADED" };
  for (const member of status.groups[0].members) member.reachable = heard.includes(member.node);
  return status;
}

const conditions = (status) => sitesOf(status).map(({ condition }) => condition);

test("a site that sends no status is down only if the leader does not hear from it either", () => {
  const busy = servingWith(["fra", "iad"], ["fra-1", "iad-1", "sin-1"]);
  assert.deepEqual(conditions(busy), ["degraded", "degraded", "healthy"]);
  assert.deepEqual(situationOf(busy), { kind: "nodeDown", nodes: ["fra-1", "iad-1"] });

  const lost = servingWith(["fra", "iad"], ["iad-1", "sin-1"]);
  assert.deepEqual(conditions(lost), ["down", "degraded", "healthy"]);
  assert.deepEqual(situationOf(lost), { kind: "siteDown", sites: ["fra"] });
});

test("a leader that sends no status leads while a follower hears from it", () => {
  const busy = servingWith(["fra", "sin"], ["iad-1", "sin-1"]);
  assert.equal(isLed(busy, busy.groups[1]), true);
  assert.equal(sitesOf(busy)[2].leads, 2);

  const lost = statusWith("sin");
  assert.equal(isLed(lost, lost.groups[1]), false);
  assert.equal(sitesOf(lost)[2].leads, 0);
});

test("while every leader is busy, another silent site is down only if it is recorded as down", () => {
  const status = servingWith(["fra", "sin"], ["iad-1", "sin-1"]);
  assert.deepEqual(conditions(status), ["degraded", "healthy", "degraded"]);
  assert.deepEqual(situationOf(status), { kind: "nodeDown", nodes: ["fra-1", "sin-1"] });

  status.stats = { sites: [{ site: "fra", state: "SITE_STATE_DOWN" }] };
  assert.deepEqual(conditions(status), ["down", "healthy", "degraded"]);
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
