// The cluster screen. Tests that disturb a cluster start their own.

import { nextFailures, situationOf } from "../../../crates/apps/console/ui/cluster/health.js";
import { advanceDrill, beginDrill } from "../../../crates/apps/console/ui/cluster/timeline.js";
import { startDevCluster } from "../support/cluster.js";
import { HOSTILE, expect, expectAccessible, signIn, test as base } from "../support/fixtures.js";

const test = base.extend({
  ownCluster: async ({}, use) => {
    const cluster = await startDevCluster();
    await use(cluster);
    await cluster.stop();
  },
});

const summary = (page) => page.getByRole("status", { name: "Summary" });
const region = (page, name) => page.getByRole("region", { name, exact: true });
const failure = (page, name) => region(page, "If this fails next").getByRole("listitem").filter({ hasText: name });
const siteView = async (api, site) =>
  (await api("ClusterService/GetStatus")).stats.sites.find((view) => view.site === site);

test("an admin drains and resumes a site and a node", async ({ page, ownCluster: { url, api } }) => {
  await signIn(page, url, "admin", "/cluster");
  await expect(summary(page)).toContainText("Everything is fine");
  await expect(failure(page, "Frankfurt")).toContainText("Keeps serving");
  await expect(failure(page, "Two sites at once")).toContainText("Stops");
  const { groups, nodes } = await api("ClusterService/GetStatus");
  await expect(region(page, "Raft groups").getByRole("cell", { name: "Leader" })).toHaveCount(groups.length);
  await expect(region(page, "Frankfurt").getByText("fra", { exact: true })).toHaveCount(0);
  await expectAccessible(page, "cluster");

  await page.getByRole("button", { name: "Actions for Frankfurt" }).click();
  await page.getByRole("menuitem", { name: "Drain Frankfurt" }).click();
  const dialog = page.getByRole("dialog");
  await expect(dialog).toContainText("You can switch Frankfurt off afterward");
  await dialog.getByLabel("Reason").fill(HOSTILE + "x".repeat(150));
  await expectAccessible(page, "cluster-drain");
  await dialog.getByRole("button", { name: "Drain Frankfurt" }).click();
  await expect(summary(page)).toContainText("Frankfurt is drained");
  await expect(region(page, "Frankfurt")).toContainText("Drained by Alex Morgan");
  await expect(region(page, "Warnings")).toContainText("<script>alert(1)</script>");
  await expect(page.getByRole("button", { name: "Run a drill" })).toBeDisabled();
  expect((await siteView(api, "fra")).drained.reason).toContain(HOSTILE);
  await page.setViewportSize({ width: 1024, height: 768 });
  expect(await page.locator(".content").evaluate((content) => content.scrollWidth - content.clientWidth)).toBe(0);
  await expectAccessible(page, "cluster-drained");
  await page.getByRole("button", { name: "Resume Frankfurt" }).click();
  await dialog.getByRole("button", { name: "Resume Frankfurt" }).click();
  await expect(summary(page)).toContainText("Everything is fine");

  // This node serves the page, and the keyboard alone drains it.
  const { node } = nodes.find(({ site }) => site === "sha");
  await page.getByRole("button", { name: "Actions for Shanghai" }).press("Enter");
  await expect(page.getByRole("menuitem", { name: "Drain Shanghai" })).toBeFocused();
  await page.keyboard.press("ArrowDown");
  await page.keyboard.press("Enter");
  await expect(dialog.getByLabel("Reason")).toBeFocused();
  await page.keyboard.type("Kernel update\n");
  await expect(summary(page)).toContainText(`Node ${node} is drained`);
  await page.getByRole("button", { name: `Resume ${node}` }).click();
  await dialog.getByRole("button", { name: `Resume ${node}` }).click();
  await expect(summary(page)).toContainText("Everything is fine");
});

test("an admin retires a site, and the second of the other two holds a copy", async ({ page, ownCluster: { url } }) => {
  await signIn(page, url, "admin", "/cluster");
  await page.getByRole("button", { name: "Actions for Virginia" }).click();
  await page.getByRole("menuitem", { name: "Retire Virginia" }).click();
  const dialog = page.getByRole("dialog");
  await expect(dialog).toContainText("Two sites remain. If Shanghai fails");
  await expect(dialog.getByRole("button", { name: "Retire Virginia" })).toBeDisabled();
  await dialog.getByRole("textbox").fill("Virginia");
  await expectAccessible(page, "cluster-retire");
  await dialog.getByRole("button", { name: "Retire Virginia" }).click();
  await expect(summary(page)).toContainText("Frankfurt holds a copy", { timeout: 60_000 });
  await expect(region(page, "Virginia")).toHaveCount(0);
  await expect(region(page, "Raft groups")).not.toContainText(/Virginia|iad/i);
  await expect(failure(page, "Frankfurt")).toContainText("Keeps serving");
  await expect(failure(page, "Shanghai")).toContainText("Stops");
  await expectAccessible(page, "cluster-two-sites");
});

test("a replica that is being copied shows its progress, and is not relied on", async ({ page, cluster }) => {
  const json = await cluster.api("ClusterService/GetStatus");
  const group = json.groups[1];
  const member = group.members.find(({ node }) => node !== group.leader);
  const transfer = { receivedBytes: "250", totalBytes: "1000", failures: "0", lastError: "" };
  Object.assign(member, { unavailable: true, problem: "is receiving a snapshot", transfer });
  json.health = "HEALTH_DEGRADED";
  json.problems = [`the replica of ${group.group} on node ${member.node} ${member.problem}`];
  await page.route(/ClusterService\/GetStatus$/, (route) => route.fulfill({ json }));
  await signIn(page, cluster.url, "admin", "/cluster");
  await expect(region(page, "Raft groups")).toContainText("Copying · 25%");
  await expect(failure(page, "Any one node")).toContainText("Stops");
  transfer.lastError = "the disk is full";
  await expect(region(page, "Raft groups")).toContainText("Copy stuck at 25%");
  await expectAccessible(page, "cluster-transfer");
});

test("busy nodes that send no status are not shown as down", async ({ page, cluster }) => {
  const json = await cluster.api("ClusterService/GetStatus");
  const silent = json.nodes.filter(({ node }) => node !== json.answeredBy);
  for (const node of silent) node.reachable = false;
  json.health = "HEALTH_DEGRADED";
  json.problems = silent.map(({ node }) => `node ${node} is not reachable`);
  await page.route(/ClusterService\/GetStatus$/, (route) => route.fulfill({ json }));
  await signIn(page, cluster.url, "admin", "/cluster");
  await expect(summary(page)).toContainText("are unreachable. All customers are being served.");
  await expect(page.getByText("Down", { exact: true })).toHaveCount(0);
  await expect(region(page, "Raft groups")).not.toContainText("No leader");
  await expectAccessible(page, "cluster-busy");
});

test("an admin changes the timing profile", async ({ page, ownCluster: { url, api } }) => {
  await signIn(page, url, "admin", "/cluster");
  await page.getByRole("button", { name: "Change timing profile" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Timing profile").selectOption("regional");
  await expectAccessible(page, "cluster-profile");
  await dialog.getByRole("button", { name: "Change timing profile" }).click();
  await expect(region(page, "Details")).toContainText("regional");
  expect((await api("ClusterService/GetStatus")).profile).toBe("regional");
});

test("an admin changes the addresses, and removes a former one", async ({ page, ownCluster: { url, api } }) => {
  await signIn(page, url, "admin", "/cluster");
  const card = region(page, "Addresses");
  const dialog = page.getByRole("dialog");
  async function save(button, address) {
    await card.getByRole("button", { name: button }).click();
    await dialog.getByLabel("Address").fill(address);
    await dialog.getByRole("button", { name: "Save address" }).click();
  }
  await expect(card).toContainText("Not set");
  await save("Change the public address", "suport.example.com");
  await save("Change the public address", "support.example.com");
  await save("Change the address of Shanghai", "sha.example.com");
  await expect(card.getByRole("listitem").filter({ hasText: "Shanghai" })).toContainText("https://sha.example.com");
  await expect(card.getByRole("listitem").filter({ hasText: "Former" })).toContainText("https://suport.example.com");
  await expectAccessible(page, "cluster addresses");

  await card.getByRole("button", { name: "Remove https://suport.example.com" }).click();
  await dialog.getByRole("button", { name: "Remove address" }).click();
  await expect(card).not.toContainText("Former");
  expect((await api("ConsoleService/GetConsoleInfo")).publicUrl).toBe("https://support.example.com");
});

test("a drill of the site that serves the page is followed to its end, and failed back", async ({
  page,
  ownCluster,
}) => {
  const { nodes, groups } = await ownCluster.api("ClusterService/GetStatus");
  const { site } = nodes.find(({ node }) => node === groups[1].leader);
  const { endpoints } = await ownCluster.api("ConsoleService/GetConsoleInfo");
  const name = endpoints.find((endpoint) => endpoint.site === site).siteName;
  const other = endpoints.find((endpoint) => endpoint.site !== site).siteName;
  await signIn(page, ownCluster.urls[site], "admin", "/cluster");

  await page.getByRole("button", { name: "Run a drill" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Site").selectOption(name);
  await dialog.getByLabel("Duration").selectOption("5 minutes");
  await expect(dialog).toContainText(`This page is connected to ${name}`);
  await dialog.getByLabel(`Type ${name} to confirm`).fill(other);
  await expect(dialog.getByRole("button", { name: `Cut off ${name}` })).toBeDisabled();
  await dialog.getByLabel(`Type ${name} to confirm`).fill(name);
  await expectAccessible(page, "cluster-drill-dialog");
  await dialog.getByRole("button", { name: `Cut off ${name}` }).click();

  const drill = region(page, "Failover drill");
  const step = (label) => drill.getByRole("listitem").filter({ hasText: label });
  for (const label of ["Outage detected", "Leaders moved", "Serving again"])
    await expect(step(label)).toContainText(/\d sec/);
  await expect(step("Site reconnected")).toContainText("Waiting");
  await expect(summary(page)).toContainText(`${name} is down. The other sites are serving its customers.`);
  await expect(region(page, name)).toContainText("Unreachable");
  await expect(failure(page, other)).toContainText("Stops");
  await expect(region(page, "Warnings")).toContainText(`site ${site} is down`);
  await expectAccessible(page, "cluster-drill");

  await drill.getByRole("button", { name: "End the drill" }).click();
  await expect(drill.getByRole("status")).toHaveText("Recovered");
  await expect(step("Caught up")).toContainText(/\d sec/);
  await expect(drill).toContainText("stopped early (ended by admin)");
  const timeline = await drill.getByRole("list").textContent();
  await page.reload();
  await expect(drill.getByRole("list")).toHaveText(timeline);
  await expect(summary(page)).toContainText(`${name} is back`);
  await expectAccessible(page, "cluster-recovered");

  expect((await siteView(ownCluster.api, site)).failedOver).toBe(true);
  await page.getByRole("button", { name: `Fail back to ${name}` }).click();
  await dialog.getByRole("button", { name: `Fail back to ${name}` }).click();
  await expect.poll(async () => (await siteView(ownCluster.api, site)).failedOver).toBe(false);
  await expect(page.getByRole("button", { name: `Fail back to ${name}` })).toHaveCount(0);
});

/** Returns the status of three sites with one node each, which is named like its site. */
function statusWith({ leader = "fra", down = [], answeredBy = "sha", lag = "0", drill } = {}) {
  const sites = ["fra", "iad", "sha"];
  const members = sites.map((node) => ({
    node,
    voter: true,
    reachable: !down.includes(node),
    lag: node === "fra" ? lag : "0",
  }));
  return {
    answeredBy,
    health: ["HEALTH_OK", "HEALTH_DEGRADED"][down.length] ?? "HEALTH_DOWN",
    nodes: sites.map((site) => ({
      node: site,
      site,
      reachable: !down.includes(site),
      drill: site === "fra" ? drill : undefined,
    })),
    groups: [
      { group: "control", leader: "sha", members, jointVoters: [] },
      { group: "main", leader, members, jointVoters: [] },
    ],
    stats: { sites: [], missingCells: [] },
  };
}

test("the summary never claims that customers are served without a leader or a quorum", () => {
  expect(situationOf(statusWith({ down: ["fra"] }))).toEqual({ kind: "electing", groups: ["main"] });
  expect(situationOf(statusWith({ down: ["fra"], leader: "iad" }))).toEqual({ kind: "siteDown", sites: ["fra"] });
  expect(situationOf(statusWith({ down: ["fra", "iad"], leader: "sha" }))).toEqual({
    kind: "noQuorum",
    groups: ["main"],
  });

  const changing = statusWith();
  changing.groups[1].jointVoters = [{ nodes: ["fra", "iad", "sha"] }, { nodes: ["fra", "sha"] }];
  const fatal = nextFailures(changing).filter(({ kind, stops }) => kind === "site" && stops.length > 0);
  expect(fatal.map(({ site }) => site)).toEqual(["fra", "sha"]);
});

test("the timeline records only what was observed", () => {
  const [earlier, report] = [{ startedWallMs: "1" }, { startedWallMs: "2" }];
  const start = beginDrill(statusWith({ drill: earlier }), "fra", 10_000, 0);
  const follow = (statuses) =>
    statuses.reduce((drill, [ms, changes]) => advanceDrill(drill, statusWith(changes), ms), start);
  const drill = follow([
    [100, { drill: earlier }],
    [500, { down: ["fra"] }],
    [900, { down: ["iad", "sha"], answeredBy: "fra", drill: earlier }],
    [2_000, { down: ["fra"], leader: "iad" }],
    [11_000, { leader: "iad", drill: report, lag: "5000" }],
    [12_000, { leader: "iad", drill: report }],
  ]);
  const times = Object.entries(drill.steps).map(
    ([step, { ms, isUpperBound }]) => `${step} ${isUpperBound ? "by" : "at"} ${ms}`,
  );
  expect(times).toEqual([
    "cutOff at 0",
    "detected at 500",
    "leadersMoved at 2000",
    "serving at 2000",
    "reconnected by 11000",
    "caughtUp at 12000",
  ]);
  expect(drill.outcome).toBe("recovered");

  expect(follow([[3_600_000, { drill: report }]])).toEqual({ ...start, outcome: "unobserved" });
  expect(
    follow([
      [129_000, { down: ["fra"] }],
      [131_000, { down: ["fra"] }],
    ]).outcome,
  ).toBe("notRecovered");
});
