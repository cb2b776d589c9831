// The wallboard: its numbers, its alerts, a supervisor's actions, and what it shows when a site fails.

import { startAgent } from "../support/agent.js";
import { extendRoutingConfig } from "../support/cluster.js";
import {
  HOSTILE,
  PASSWORD,
  createTeam,
  expect,
  expectAccessible,
  fillNumber,
  newId,
  signIn,
  test as base,
} from "../support/fixtures.js";
import { SAMPLE_ROUTING, startProcesses } from "../support/processes.js";

const test = base.extend({
  /** A cluster of three processes for this test alone. */
  processes: async ({}, use) => {
    const cluster = await startProcesses({ sites: ["sha", "fra", "iad"], routing: SAMPLE_ROUTING });
    await cluster.api("UserService/AddUser", {
      requestId: newId(),
      name: "root",
      role: "ROLE_ADMIN",
      password: PASSWORD,
    });
    await use(cluster);
    await cluster.stop();
  },
});

const region = (page, name) => page.getByRole("region", { name, exact: true });
const button = (scope, name) => scope.getByRole("button", { name, exact: true });
const tile = (page, name) => region(page, name).locator(".value");
const rowOf = (page, panel, text) => region(page, panel).getByRole("row").filter({ hasText: text });
const alertOf = (page, text) => region(page, "Alerts").getByRole("listitem").filter({ hasText: text });

const percent = (share) => share.toLocaleString("en", { style: "percent", maximumFractionDigits: 1 });
const stopwatch = (exact) => `${Math.floor(Math.round(exact) / 60)}:${String(Math.round(exact) % 60).padStart(2, "0")}`;
const seconds = (text) => text.split(":").reduce((sum, part) => sum * 60 + Number(part), 0);

/** Enters the reason, submits the open dialog, and waits until it closes. */
async function confirm(page, action, reason = "Peak hour") {
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Reason, for the audit log").fill(reason);
  await button(dialog, action).click();
  await expect(dialog).toBeHidden();
}

async function chooseAction(page, name, action) {
  await button(page, `Actions for ${name}`).click();
  await page.getByRole("menuitem", { name: action }).click();
}

async function expectNoOverflow(page) {
  const tooWide = (all) =>
    all
      .filter((element) => element.scrollWidth > element.clientWidth)
      .map((element) => element.parentElement?.className);
  expect(await page.locator("html, main .content, main .scroll, dialog .body").evaluateAll(tooWide)).toEqual([]);
}

/** Opens a conversation, waits until an agent has it, and ends it with a rating. A question would stay open. */
async function serveAndRate({ api }, team, score) {
  const { conversationId, api: customer } = await team.openConversation("");
  const state = async () => (await api("SupervisorService/GetConversation", { conversationId })).conversation.state;
  await expect.poll(state).toBe("CONVERSATION_STATE_ACTIVE");
  await customer("ConversationService/Close", { requestId: newId(), conversationId });
  await customer("ConversationService/Rate", { requestId: newId(), conversationId, score });
}

test("the figures equal the report's, and a supervisor acts on the alerts @gate", async ({ page, cluster, ended }) => {
  const { api, url } = cluster;
  const team = await createTeam(cluster, { region: "sha", queueOptions: 'wrap_up = "on-request"' });
  const queueView = async () => (await api("SupervisorService/GetQueue", { queue: team.queue })).queue;
  const ada = async () => (await api("SupervisorService/GetAgent", { agent: team.agent })).agent;
  const [queueRow, adaRow] = [rowOf(page, "Queues", team.queueName), rowOf(page, "Agents", "Ada Lovelace")];
  await startAgent(url, team.agent, ended);
  await serveAndRate(cluster, team, 5);
  await serveAndRate(cluster, team, 2);
  await signIn(page, url, team.supervisor, "/wallboard");

  await test.step("change an agent's status", async () => {
    await region(page, "Agents").getByRole("combobox", { name: "Team" }).selectOption(team.team);
    await expect(region(page, "Agents").getByRole("rowheader")).toHaveText([/Ada Lovelace/]);
    for (const name of ["Ada Lovelace", /^\d+$/]) {
      await expect(adaRow.getByRole("link", { name })).toHaveAttribute("href", `/inbox/live?agent=${team.agent}`);
    }
    await chooseAction(page, "Ada Lovelace", "Change status");
    await page.getByLabel("New status").selectOption({ label: "Not ready: Training" });
    await expectAccessible(page, "wallboard-status");
    await confirm(page, "Change status");
    await expect(adaRow).toContainText(/Not ready\s*Training/);
    expect((await ada()).status).toEqual({ ready: false, reason: "training" });
  });

  await test.step("compare the figures", async () => {
    // Only a visitor who has written nothing can abandon.
    const gone = await team.openConversation("");
    await gone.api("ConversationService/Close", { requestId: newId(), conversationId: gone.conversationId });
    await Promise.all([team.openConversation(), team.openConversation()]);
    await expect(async () => {
      const { total, fromWallMs, toWallMs } = await api("WallboardService/GetWallboard");
      const { longestWaitMs } = await queueView();
      const query = { fromWallMs, toWallMs, groupBy: "REPORT_GROUPING_QUEUE" };
      const report = await api("ReportService/RunReport", { query });
      const all = report.total.values;
      const own = report.rows.find(({ key }) => key === team.queue).values;
      const expected = [
        String(total.waiting),
        percent(all.service_level),
        String(all.answered),
        stopwatch(all.asa),
        percent(all.abandon_rate),
        percent(all.csat),
      ];
      const names = ["Waiting", "Service level", "Answered", "ASA", "Abandon rate", "CSAT"];
      const shown = await Promise.all(names.map((name) => tile(page, name).textContent()));
      expect(shown).toEqual(expected);
      expect(
        Math.abs(seconds(await tile(page, "Longest wait").textContent()) - total.longestWaitMs / 1000),
      ).toBeLessThan(5);
      const [status, waiting, , longest, ...others] = await queueRow.getByRole("cell").allTextContents();
      expect([status, waiting, ...others]).toEqual([
        "Critical",
        "2",
        `${percent(own.service_level)}Answered: 2`,
        stopwatch(own.asa),
        "20%",
        "0",
        "",
      ]);
      expect(Math.abs(seconds(longest) - longestWaitMs / 1000)).toBeLessThan(5);
    }).toPass({ timeout: 20_000 });
    await expect(region(page, "Queues").getByRole("row").nth(1)).toContainText("Critical");
    await expect(queueRow.getByRole("link")).toHaveAttribute("href", `/inbox/live?queue=${team.queue}`);
    await expect(region(page, "CSAT").getByRole("link")).toHaveAttribute("href", "/measures/csat");
    const { conversations } = (await api("WallboardService/GetWallboard")).overflow.find(
      ({ fromSite, toSite }) => fromSite === "sha" && toSite === "fra",
    );
    await expect(
      page.getByRole("img", { name: `Shanghai to Frankfurt: ${conversations} conversations` }),
    ).toBeVisible();
    const { regionWaits } = await api("WallboardService/GetWallboard");
    const wait = stopwatch(regionWaits.find(({ region }) => region === "sha").asaMs / 1000);
    await expect(region(page, "Sites").getByRole("group", { name: "Shanghai" })).toContainText(`mean wait${wait}`);
  });

  await test.step("set the thresholds", async () => {
    await button(page, "Thresholds").click();
    await fillNumber(page.getByLabel("Most waiting in a queue"), "1");
    await fillNumber(page.getByLabel("Fewest conversations"), "2");
    await fillNumber(page.getByLabel("Lowest CSAT"), "85");
    await expectAccessible(page, "wallboard-thresholds");
    await button(page, "Save").click();
    await expect(alertOf(page, `${team.queueName}: more than 1 waiting`)).toContainText("Now 2");
    await expect(alertOf(page, `${team.queueName}: CSAT below 85%`)).toContainText("Now 50%");
    await alertOf(page, `${team.queueName}: no agent is ready`).getByRole("link", { name: "Find agents" }).click();
    await expect(region(page, "Agents").getByRole("combobox", { name: "State" })).toHaveValue("notReady");
    await expect(adaRow).not.toHaveCount(0);
    await page.goBack();
    await expectAccessible(page, "wallboard");
    await expectNoOverflow(page);
  });

  await test.step("pause and resume the queue", async () => {
    await button(page, `Pause ${team.queueName}`).click();
    await button(page, "Pause queue").click();
    await expect(page.getByLabel("Reason, for the audit log")).toBeFocused();
    expect((await queueView()).paused).toBe(false);
    await confirm(page, "Pause queue", HOSTILE + "w".repeat(150));
    await expect(queueRow).toContainText("Paused");
    expect((await queueView()).paused).toBe(true);
    await button(page, `Resume ${team.queueName}`).click();
    await expect(page.getByRole("dialog")).toContainText(HOSTILE.replace("\u202E", ""));
    await expectNoOverflow(page);
    await expectAccessible(page, "wallboard-resume");
    await confirm(page, "Resume queue");
    await expect(queueRow).not.toContainText("Paused");
    expect((await queueView()).paused).toBe(false);
  });

  await test.step("change the agent's skills, and set them ready", async () => {
    await chooseAction(page, "Ada Lovelace", "Change skills");
    await page.getByLabel("Travel", { exact: true }).selectOption({ label: "Level 3" });
    await expectAccessible(page, "wallboard-skills");
    await confirm(page, "Change skills");
    expect((await ada()).skills).toEqual({ travel: 3, [team.queue.replace("queue", "skill")]: 5 });
    await expect(adaRow.getByRole("cell").nth(3)).toHaveText("0");
    await chooseAction(page, "Ada Lovelace", "Change status");
    await confirm(page, "Change status");
    await expect(adaRow.getByRole("cell").nth(3)).toHaveText("2");
    await expect(async () => {
      const { total } = await api("WallboardService/GetWallboard");
      expect(total.occupancyBasisPoints).toBeGreaterThan(0);
      expect(await tile(page, "Occupancy").textContent()).toBe(percent(total.occupancyBasisPoints / 10_000));
    }).toPass({ timeout: 20_000 });
  });

  await test.step("sign the agent out", async () => {
    await chooseAction(page, "Ada Lovelace", "Sign out");
    await expect(page.getByRole("dialog")).toContainText("open conversations return to their queues");
    await confirm(page, "Sign out");
    await expect(region(page, "Agents")).toContainText("0 of 3 signed in");
    expect((await ada()).session).toBe("0");
    // The conversations are in another cell, which requeues them only when the agent's cell has told it.
    await expect.poll(async () => (await queueView()).waiting).toBe(2);
  });

  const { entries } = await api("AuditService/ListAuditEntries", {
    principal: `user:${team.supervisor}`,
    outcome: "OK",
  });
  const audited = ["SetAgentStatus", "SetThresholds", "PauseQueue", "ResumeQueue", "ReassignAgent", "SignOutAgent"];
  expect(entries.map(({ action }) => action.split(".")[1])).toEqual(expect.arrayContaining(audited));
  for (const { conversationId } of (await api("SupervisorService/GetQueue", { queue: team.queue })).waiting) {
    await api("SupervisorService/EndConversation", { requestId: newId(), conversationId, reason: "The test is over" });
  }
});

test("a supervisor who is limited to a queue sees only that queue", async ({ page, cluster, team }) => {
  const name = `limited-${team.supervisor}`;
  await cluster.api("UserService/AddUser", {
    requestId: newId(),
    name,
    role: "ROLE_SUPERVISOR",
    password: PASSWORD,
    queues: [team.queue],
  });
  await signIn(page, cluster.url, name, "/wallboard?state=offline");
  await expect(button(page, `Key figures for: ${team.queueName}`)).toBeVisible();
  await expect(tile(page, "Waiting")).toHaveText("0");
  await expect(tile(page, "Service level")).toHaveText("–");
  await expect(region(page, "Queues").getByRole("rowheader")).toHaveText([team.queueName]);
  await expect(region(page, "Sites")).toContainText("Your account is limited to queues");
  await expect(rowOf(page, "Agents", team.teamName)).toHaveCount(3);
  await expect(button(page, "Thresholds")).toHaveCount(0);
  await expectAccessible(page, "wallboard-limited");
});

test("trends survive a reload and the loss of the page's site, with 1,000 agents", async ({ page, processes }) => {
  const team = await createTeam(processes, { site: "iad" });
  await Promise.all([team.openConversation(), team.openConversation(), team.openConversation()]);
  const agent = (_, at) =>
    `[agent.many-${1000 + at}]\nname = "Agent ${1000 + at}"\nsite = "${at % 2 ? "iad" : "sha"}"\nteam = "many"\nskills = { travel = 1 }\n`;
  await extendRoutingConfig(processes.api, Array.from({ length: 1000 }, agent).join("\n"));
  await signIn(page, processes.urls.fra, team.supervisor, "/wallboard?team=many&state=offline");

  const agents = region(page, "Agents");
  await expect(agents).toContainText("1–50 of 1,000");
  await button(agents, "Next page").click();
  await expect(agents.getByRole("rowheader").first()).toContainText("Agent 1050");
  await agents.getByRole("combobox", { name: "Site" }).selectOption("iad");
  await expect(agents).toContainText("1–50 of 500");
  await agents.getByRole("searchbox").fill("1999");
  await expect(agents.getByRole("rowheader")).toHaveText([/Agent 1999/]);

  const sampled = async () =>
    (await processes.api("WallboardService/GetTrend")).points.filter(({ figures }) => figures.waiting === 3).length;
  // A sample is taken every 15 seconds, and one that fails is not retried.
  const nextSample = { timeout: 60_000 };
  await expect.poll(sampled, nextSample).toBeGreaterThan(0);
  await page.goto(`${processes.urls.fra}/wallboard`);
  await button(page, "Trends as a table").click();
  const samples = page.getByRole("dialog").locator("tbody tr");
  await expect(samples.first().getByRole("cell").first()).toHaveText("3");
  const before = await samples.allTextContents();
  await expectAccessible(page, "wallboard-trends");
  await button(page.getByRole("dialog"), "Close").click();

  await processes.kill("fra");
  await expect(page.getByRole("alert")).toHaveText(
    /Frankfurt has been down since .+ Virginia and Shanghai are serving its customers\./,
    { timeout: 40_000 },
  );
  await expect(page.getByRole("group", { name: "Frankfurt" })).toContainText("Down");
  await expect(alertOf(page, "Frankfurt is unreachable")).toBeVisible();
  await team.openConversation();
  await expect(tile(page, "Waiting")).toHaveText("4");
  await expectAccessible(page, "wallboard-outage");
  await button(page, "View as table").click();
  await expect(rowOf(page, "Sites", "Frankfurt")).toContainText("Down");

  await button(page, "Full screen").click();
  await expect(page.getByRole("navigation", { name: "Main" })).toBeHidden();
  expect((await tile(page, "Waiting").boundingBox()).height).toBeGreaterThan(50);
  await expectAccessible(page, "wallboard-wall");
  await button(page, "Exit full screen").click();

  // Changing the period loads the trend again, now from another site.
  await expect
    .poll(async () => (await processes.api("WallboardService/GetTrend")).points.at(-1).figures.waiting, nextSample)
    .toBe(4);
  await button(page, "15 min").click();
  await button(page, "Trends as a table").click();
  await expect(samples.first().getByRole("cell").first()).toHaveText("4");
  expect((await samples.allTextContents()).slice(-before.length)).toEqual(before);
  await button(page.getByRole("dialog"), "Close").click();

  // The cluster records the recovery only after 30 seconds, which is longer than this waits.
  await processes.restart("fra");
  await expect(page.getByText("Frankfurt has been down since")).toHaveCount(0);
});
