// Interprets a cluster status: the condition of each site and group, what matters most, and which failures are
// survivable. These are pure functions, and they count votes as the server does.

/** @typedef {api.GetStatusResponse} Status */
/** @typedef {"healthy" | "degraded" | "down" | "isolated" | "recovering" | "drained" | "failedOver"} Condition */
/** @typedef {{id: string, condition: Condition, nodes: api.NodeView[], leads: number, view?: api.SiteView}} Site */

export const CONTROL = "control";
/** The lag, in log entries, up to which a replica counts as caught up. A busy group's followers always trail a little. */
const LAG_MAX = 1_000;
/** The number of sites with which a cluster survives the loss of one. */
export const SITES_MIN = 3;

/** Returns true until the cluster has a cell. Only a single-node cluster has one before three sites have joined. @param {Status} status */
export function isForming(status) {
  return status.groups.length < 2;
}

/** @param {api.MemberView} member */
export function isCaughtUp(member) {
  return (
    member.reachable &&
    !member.unavailable &&
    !member.halted &&
    !member.problem &&
    member.lag !== undefined &&
    Number(member.lag) <= LAG_MAX
  );
}

/** @param {Status} status @param {string} name */
export function findNode(status, name) {
  return status.nodes.find(({ node }) => node === name);
}

/** Returns true if Raft hears from the node in this group. A starting or busy node can lead and vote without sending its status. @param {api.GroupView} group @param {string} name */
function isHeard(group, name) {
  return group.members.some(({ node, reachable }) => node === name && reachable);
}

/** Returns true if the group has a working leader. Followers still name a lost leader until they elect another. @param {Status} status @param {api.GroupView} group */
export function isLed(status, group) {
  return findNode(status, group.leader)?.reachable || isHeard(group, group.leader);
}

/** Returns the names of the groups that these nodes lead. @param {Status} status @param {api.NodeView[]} nodes */
export function groupsLedBy(status, nodes) {
  return status.groups.filter(({ leader }) => nodes.some(({ node }) => node === leader)).map(({ group }) => group);
}

/**
 * Returns true if a site answers again. It stays recorded as down until it has been stable for a while.
 * @param {api.NodeView[]} nodes Those of other sites are ignored. @param {api.SiteView | undefined} view
 */
export function isRecovering(nodes, view) {
  return view?.state === "SITE_STATE_DOWN" && nodes.some((node) => node.site === view.site && node.reachable);
}

/** Returns true if a site is lost, and not just starting or busy. @param {Status} status @param {api.NodeView[]} nodes @param {api.SiteView | undefined} view */
function isDown(status, nodes, view) {
  const { groups } = status;
  if (nodes.some(({ node, reachable }) => reachable || groups.some((group) => isHeard(group, node)))) return false;
  // Followers know nothing about each other, so the recorded state decides while every leader is busy.
  const areLeadersBusy = groups.every((group) => isLed(status, group) && !findNode(status, group.leader)?.reachable);
  return !areLeadersBusy || view?.state === "SITE_STATE_DOWN";
}

/** @param {Status} status @param {api.NodeView[]} nodes @param {api.SiteView | undefined} view @returns {Condition} */
function conditionOf(status, nodes, view) {
  const reachable = nodes.filter((node) => node.reachable).length;
  if (view?.state === "SITE_STATE_ISOLATED") return "isolated";
  if (isDown(status, nodes, view)) return "down";
  if (view?.drained) return "drained";
  if (isRecovering(nodes, view)) return "recovering";
  if (reachable < nodes.length || view?.state === "SITE_STATE_DEGRADED") return "degraded";
  return view?.failedOver ? "failedOver" : "healthy";
}

/** Returns the sites in a fixed order, so that a card never moves. @param {Status} status @returns {Site[]} */
export function sitesOf(status) {
  const led = status.groups.filter((group) => isLed(status, group));
  return [...new Set(status.nodes.map(({ site }) => site))].map((id) => {
    const nodes = status.nodes.filter(({ site }) => site === id);
    const view = status.stats?.sites.find(({ site }) => site === id);
    return {
      id,
      nodes,
      view,
      condition: conditionOf(status, nodes, view),
      leads: led.filter(({ leader }) => nodes.some(({ node }) => node === leader)).length,
    };
  });
}

/** Returns the names of the groups that would have no quorum if these nodes also failed. @param {Status} status @param {api.NodeView[]} failed */
export function groupsWithoutQuorum(status, failed) {
  /** @param {api.MemberView} member */
  function canVote(member) {
    // A member with a problem can be part of the present quorum, but is not relied on after a further failure.
    if (member.problem && failed.length > 0) return false;
    const node = findNode(status, member.node);
    const isRefused =
      node?.identityConflict === "IDENTITY_CONFLICT_ROLLED_BACK" ||
      node?.identityConflict === "IDENTITY_CONFLICT_DIVERGED";
    return !member.unavailable && (node ? node.reachable && !isRefused && !failed.includes(node) : member.reachable);
  }
  /** @param {api.GroupView} group */
  function hasQuorum({ members, jointVoters }) {
    const joint = jointVoters.map(({ nodes }) => members.filter(({ node }) => nodes.includes(node)));
    const sets = joint.length > 0 ? joint : [members.filter(({ voter }) => voter)];
    return sets.every((voters) => voters.filter(canVote).length > voters.length / 2);
  }
  return status.groups.filter((group) => !hasQuorum(group)).map(({ group }) => group);
}

/**
 * Returns each failure that could happen next, with the groups that it could stop.
 * @param {Status} status
 * @returns {{kind: "node" | "site" | "twoSites", site?: string, stops: string[]}[]}
 */
export function nextFailures(status) {
  const sites = sitesOf(status).filter(({ condition }) => condition !== "down");
  const pairs = sites.flatMap((first, at) => sites.slice(at + 1).map((second) => [...first.nodes, ...second.nodes]));
  const stoppedByAny = (/** @type {api.NodeView[][]} */ cases) => [
    ...new Set(cases.flatMap((nodes) => groupsWithoutQuorum(status, nodes))),
  ];
  return [
    { kind: "node", stops: stoppedByAny(status.nodes.map((node) => [node])) },
    ...sites.map(({ id, nodes }) => ({
      kind: /** @type {const} */ ("site"),
      site: id,
      stops: groupsWithoutQuorum(status, nodes),
    })),
    ...(pairs.length > 0 ? [{ kind: /** @type {const} */ ("twoSites"), stops: stoppedByAny(pairs) }] : []),
  ];
}

/**
 * The one thing that an operator should know first, and the sites, nodes or groups that it concerns.
 * @typedef {object} Situation
 * @property {"forming" | "isolated" | "noQuorum" | "controlPaused" | "electing" | "halted" | "siteDown" | "nodeDown" | "recovering"
 *   | "failedOver" | "siteDrained" | "nodeDrained" | "singleNode" | "fewSites" | "twoSites" | "copyDown" | "firstDown" | "retiring"
 *   | "warnings" | "fine"} kind
 * @property {string[]} [sites]
 * @property {string[]} [nodes]
 * @property {string[]} [groups]
 */

/** @param {Status} status @returns {Situation} */
export function situationOf(status) {
  const allSites = sitesOf(status);
  const sites = (/** @type {Condition} */ wanted) =>
    allSites.filter(({ condition }) => condition === wanted).map(({ id }) => id);
  const nodes = (/** @type {(node: api.NodeView) => unknown} */ test) =>
    status.nodes.filter(test).map(({ node }) => node);
  // A node that is too busy to send its status can still lead and vote, so only the server knows whether a quorum is lost.
  const stopped = status.health === "HEALTH_DOWN" ? groupsWithoutQuorum(status, []) : [];
  const leaderless = status.groups.filter((group) => !isLed(status, group)).map(({ group }) => group);
  const halted = status.groups
    .filter(({ members }) => members.some((member) => member.halted))
    .map(({ group }) => group);
  const cells = (/** @type {string[]} */ groups) => groups.filter((group) => group !== CONTROL);
  const copy = allSites.find(({ view }) => view?.holdsCopy);
  if (isForming(status)) return { kind: "forming" };
  /** Worst first. @type {Situation[]} */
  const candidates = [
    // A lost site that is being retired has left the only vote to another, so it calls for no promotion.
    {
      kind: "firstDown",
      sites: copy ? sites("down").filter((id) => id !== copy.id && id !== status.retirement?.site) : [],
    },
    { kind: "isolated", sites: sites("isolated") },
    { kind: "noQuorum", groups: cells(stopped) },
    { kind: "electing", groups: cells(leaderless) },
    { kind: "controlPaused", groups: [...stopped, ...leaderless] },
    { kind: "halted", groups: status.health === "HEALTH_DOWN" ? halted : [] },
    { kind: "retiring", sites: status.retirement ? [status.retirement.site] : [] },
    { kind: "copyDown", sites: copy?.condition === "down" ? [copy.id] : [] },
    { kind: "siteDown", sites: sites("down") },
    { kind: "nodeDown", nodes: nodes((node) => !node.reachable) },
    { kind: "siteDrained", sites: sites("drained") },
    { kind: "nodeDrained", nodes: nodes((node) => node.drained) },
    { kind: "failedOver", sites: allSites.filter(({ view }) => view?.failedOver).map(({ id }) => id) },
    { kind: "recovering", sites: sites("recovering") },
  ];
  const worst = candidates.find((candidate) => (candidate.sites ?? candidate.nodes ?? candidate.groups)?.length);
  if (worst) return worst;
  if (status.health !== "HEALTH_OK") return { kind: "warnings" };
  if (copy) return { kind: "twoSites", sites: [copy.id] };
  if (allSites.length < SITES_MIN) return { kind: status.nodes.length === 1 ? "singleNode" : "fewSites" };
  return { kind: "fine" };
}
