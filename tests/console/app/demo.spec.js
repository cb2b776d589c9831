// The demo page of `antiphon dev`, followed as a newcomer would.

import { startDevCluster } from "../support/cluster.js";
import { acceptOffer, goReady, reply, transcript as deskTranscript } from "../support/desk.js";
import { expect, expectAccessible, signIn, test as base } from "../support/fixtures.js";
import { send, transcript, widgetOf } from "../support/widget.js";

const DAY_MS = 86_400_000;

const test = base.extend({
  demo: async ({}, use) => {
    const cluster = await startDevCluster({ demo: true });
    await use(cluster);
    await cluster.stop();
  },
});

test("a newcomer chats, answers, takes Frankfurt down and keeps chatting", async ({ demo, page, context }) => {
  test.slow();
  await page.goto(demo.urls.fra);
  const [guide, widget] = [page.getByRole("complementary"), widgetOf(page)];
  const frankfurt = guide.getByRole("list", { name: "Sites" }).getByRole("listitem").filter({ hasText: "Frankfurt" });
  await expect(frankfurt).toContainText("Up");
  await expect(widget.getByRole("button", { name: "Open chat" })).toBeVisible();
  await expectAccessible(page, "demo");

  await test.step("the page and the widget change language together", async () => {
    await guide.getByRole("button", { name: "Open the chat" }).click();
    await expect(widget.getByLabel("Your name")).toBeFocused();
    for (const [language, label] of [
      ["de", "Ihr Name"],
      ["zh-Hant", "您的姓名"],
      ["en", "Your name"],
    ]) {
      await guide.getByRole("combobox").selectOption(language);
      await expect(widget.getByLabel(label)).toBeVisible();
      await expect(page.locator("html")).toHaveAttribute("lang", language);
    }
  });

  await widget.getByLabel("Your name").fill("Alex");
  await send(widget, "Can I move my flight?");
  await expect(widget.getByText("Your place in line")).toBeVisible();
  const [desk] = await Promise.all([
    context.waitForEvent("page"),
    guide.getByRole("link", { name: "Sign in as Mia" }).click(),
  ]);
  await expect(desk.getByRole("button", { name: /^Status:/ })).toBeVisible({ timeout: 60_000 });
  await goReady(desk);
  await acceptOffer(desk);
  await reply(desk, "Of course. To which day?");
  await expect(transcript(widget)).toContainText("Of course. To which day?");

  await test.step("the conversation carries on without Frankfurt", async () => {
    await guide.getByRole("button", { name: "Take Frankfurt down" }).click();
    await expect(guide.getByRole("timer")).toContainText(/Back in [12]:\d\d/);
    await expect(frankfurt).toContainText("Down");
    // The guide reports the outage as soon as the drill is accepted, so only the cluster can confirm it.
    const nodes = async () => (await demo.api("ClusterService/GetStatus")).nodes;
    await expect
      .poll(async () => (await nodes()).some(({ site, reachable }) => site === "fra" && reachable))
      .toBe(false);
    await send(widget, "Saturday, please.");
    await expect(deskTranscript(desk).getByText("Saturday, please.")).toHaveCount(1);
    await reply(desk, "Done.");
    await expect(transcript(widget).locator(".message-text").last()).toHaveText("Done.");
    await expect(transcript(widget).getByText("Saturday, please.")).toHaveCount(1);
    await expect(frankfurt).toContainText("Down");
    await expectAccessible(page, "demo-outage");
  });

  const isFailedOver = async () =>
    (await demo.api("ClusterService/GetStatus")).stats.sites.find(({ site }) => site === "fra").failedOver;
  await expect.poll(isFailedOver).toBe(true);
  const [admin] = await Promise.all([
    context.waitForEvent("page"),
    guide.getByRole("link", { name: /^Admin/ }).click(),
  ]);
  const drill = admin.getByRole("region", { name: "Failover drill" });
  await test.step("the cluster screen at another site joins the drill", async () => {
    await expect(admin.getByRole("rowheader", { name: /^Frankfurt cell \(c\d\)/ })).toBeVisible();
    await expect(drill).toContainText("This drill was started elsewhere");
    await expect(drill.getByRole("listitem").filter({ hasText: "Leaders moved" })).toContainText("≤");
    await expect(drill.getByRole("listitem").filter({ hasText: "Site reconnected" })).toContainText("Waiting");
    await expectAccessible(admin, "cluster-joined-drill");
  });

  await test.step("the status page announces nothing, because service continues", async () => {
    const downSites = async () => (await demo.api("IncidentService/ListIncidents")).incidents.map((it) => it.downSite);
    await expect.poll(downSites).toContain("fra");
    const { notices } = await demo.api("IncidentService/GetStatusPage");
    expect(notices.filter(({ resolvedWallMs }) => resolvedWallMs === "0")).toEqual([]);
  });

  await guide.getByRole("button", { name: "Bring Frankfurt back" }).click();
  await expect(frankfurt).toContainText("Up");
  await expect(guide.getByRole("button", { name: "Take Frankfurt down" })).toBeVisible();
  await expect(drill.getByRole("status")).toHaveText("Recovered");
  await expect.poll(isFailedOver).toBe(false);
});

test("a newcomer takes WeChat down, and the conversation moves to the mailbox and back", async ({
  demo,
  page,
  context,
}) => {
  test.slow();
  await page.goto(demo.urls.fra);
  const [guide, widget] = [page.getByRole("complementary"), widgetOf(page)];
  const [messenger, mailbox] = ["WeChat", "Mailbox"].map((name) => page.getByRole("log", { name }));
  const stage = (text) =>
    page.getByRole("list", { name: "What happens" }).getByRole("listitem").filter({ hasText: text });
  await guide.getByRole("button", { name: "Write as Li Wei" }).click();
  await expect(page.getByText("Both providers are simulated")).toBeVisible();
  await expect(messenger).toContainText("Can I move my Guilin trip to May?");
  await expect(stage("Li Wei writes")).toContainText("Done");
  const [desk] = await Promise.all([context.waitForEvent("page"), stage("An agent accepts").getByRole("link").click()]);
  await expect(desk.getByRole("button", { name: /^Status:/ })).toBeVisible({ timeout: 60_000 });
  await goReady(desk);
  await acceptOffer(desk);
  await reply(desk, "Of course. Which week?");
  await expect(messenger).toContainText("Of course. Which week?");

  await test.step("the same agent continues by email", async () => {
    await expect(stage("moves to email")).not.toContainText("Done");
    await guide.getByRole("button", { name: "Take WeChat down" }).click();
    await expect(stage("moves to email")).toHaveText(/Done.*still with Mia/);
    await expect(mailbox.getByRole("link")).toHaveAttribute("href", /\/resume#./);
    await reply(desk, "The second week has seats.");
    await expect(mailbox).toContainText("The second week has seats.");
    await expect(messenger).not.toContainText("second week");
  });

  await test.step("other customers see the notice", async () => {
    await expect(widget.getByText("WeChat is currently unavailable")).toBeVisible();
    await expect(stage("see a notice")).toContainText("Done");
    await expectAccessible(page, "demo-channel-down");
    const [status] = await Promise.all([context.waitForEvent("page"), stage("see a notice").getByRole("link").click()]);
    await expect(status.getByText("WeChat is currently unavailable")).toBeVisible();
    await status.close();
    await guide.getByRole("combobox").selectOption("de");
    await expect(widget.getByText("WeChat ist derzeit nicht verfügbar")).toBeVisible();
    await expectAccessible(page, "demo-channel-down-de");
    await guide.getByRole("combobox").selectOption("en");
  });

  await guide.getByRole("button", { name: "Bring WeChat back" }).click();
  await expect(widget.getByText("WeChat is currently unavailable")).toBeHidden();
  await expect(stage("moves back")).toContainText("Done", { timeout: 60_000 });
  await reply(desk, "You are booked.");
  await expect(messenger).toContainText("You are booked.");

  // This comes last, because a customer who answers on the fallback stays there.
  await test.step("in the next outage, an answer by email reaches the same conversation", async () => {
    await guide.getByRole("button", { name: "Take WeChat down" }).click();
    await expect(stage("moves back")).not.toContainText("Done");
    await page.getByLabel("Reply by email").fill("Thank you!");
    await page.getByLabel("Reply by email").press("Enter");
    await expect(deskTranscript(desk).getByText("Thank you!")).toHaveCount(1);
  });
});

test("a newcomer starts a surge in Frankfurt, and the other sites take a share", async ({ demo, page, context }) => {
  test.slow();
  await page.goto(demo.url);
  const guide = page.getByRole("complementary");
  await guide.getByRole("button", { name: "Surge in Frankfurt" }).click();
  await expect(guide.getByText("Customers so far: 40 of 40")).toBeVisible({ timeout: 90_000 });
  const { agents } = await demo.api("SupervisorService/ListAgents", { pageSize: 100 });
  const local = agents.filter(({ site }) => site === "fra").map(({ agent }) => agent);
  const { conversations } = await demo.api("SupervisorService/ListConversations", { queue: "travel-en" });
  const chat = conversations.findLast(({ account, agent }) => account === "web-de" && local.includes(agent));
  expect(chat.site).toBe("fra");
  await expectAccessible(page, "demo-surge");
  const [board] = await Promise.all([
    context.waitForEvent("page"),
    guide.getByRole("link", { name: "Watch the wallboard" }).click(),
  ]);
  for (const site of ["Shanghai", "Virginia"]) {
    await expect(board.getByRole("img", { name: `Frankfurt to ${site}:` })).toBeVisible({ timeout: 60_000 });
    await expect(board.getByRole("group", { name: site })).toContainText(/Occupancy[\d.]*[1-9][\d.]*%/);
  }
  await expect(board.getByRole("group", { name: "Frankfurt" })).toContainText(/mean wait\d:\d\d/);
  await expectAccessible(board, "wallboard-surge");
  await board.getByRole("region", { name: "Sites" }).getByRole("button", { name: /table/i }).click();
  await expect(board.getByRole("row", { name: /^Frankfurt/ })).toContainText(/Virginia \d+Shanghai \d+/);
  await expectAccessible(board, "wallboard-surge-table");

  await test.step("a chat that stayed in Frankfurt says why", async () => {
    await board.goto(new URL(`/inbox/all/${chat.conversationId}`, board.url()).href);
    await board.getByRole("tab", { name: "Routing" }).click();
    await expect(board.getByText("Frankfurt had the best free agent:")).toBeVisible();
    await expect(board.getByText(/^Virginia: /)).toBeVisible();
    await expectAccessible(board, "conversation-sites");
  });
});

test("the sample data is believable", async ({ demo, page }) => {
  test.slow();
  const { api } = demo;
  await expect
    .poll(async () => (await api("IntradayService/ListShiftRequests")).requests.length, { timeout: 120_000 })
    .toBeGreaterThan(0);

  await test.step("a reply reaches every customer who is not in a live chat", async () => {
    const { tickets } = await api("TicketService/ListTickets", { pageSize: 200 });
    const waiting = tickets.filter(({ internal, customer }) => !internal && !customer.startsWith("demo-"));
    expect(waiting.length).toBeGreaterThan(10);
    const unreachable = waiting.filter(({ reach }) => reach !== "REACH_CHANNEL" && reach !== "REACH_EMAIL");
    expect(unreachable.map(({ subject }) => subject)).toEqual([]);
  });

  await test.step("the schedule has a few gaps at most", async () => {
    expect((await api("ScheduleService/GetSchedule")).gaps.length).toBeLessThanOrEqual(5);
  });

  await test.step("the surveys and the reports count the same ratings", async () => {
    const period = { fromWallMs: Date.now() - 8 * DAY_MS, toWallMs: Date.now() - DAY_MS };
    const report = await api("ReportService/RunReport", { query: { ...period, measures: ["ratings"] } });
    const { answered } = await api("SurveyService/SummarizeSurveys", { filter: period });
    expect(answered).toBeGreaterThan(500);
    expect(report.total.values.ratings).toBe(answered);
  });

  await page.goto(`${demo.url}/status`);
  await expect(page).toHaveTitle("Meridian Travel · Service status");
  await expect(page.getByRole("status")).toHaveText("Customer service is operating normally");
  await expect(page.getByText("Meridian Travel")).toBeVisible();
  await expect(page.getByText(/lasted 47 minutes/)).toBeVisible();
  await expectAccessible(page, "demo-status");
  await signIn(page, demo.url, "admin", "/surveys");
  await expect(page.getByText("Sample data").first()).toBeVisible();
  await expectAccessible(page, "demo-surveys");
});

test("without the demo, the page says so", async ({ page, cluster }) => {
  await page.goto(cluster.url);
  await expect(page.getByRole("status")).toContainText("without --no-demo");
  await expect(page.locator("iframe")).toBeHidden();
  await expect(page.getByRole("button", { name: /chat|advisor/ })).toHaveCount(0);
  await expectAccessible(page, "demo-off");
});
