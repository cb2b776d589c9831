// The demo page of `antiphon dev`, followed as a newcomer would.

import { startDevCluster } from "./support/cluster.js";
import { acceptOffer, goReady, reply, transcript as deskTranscript } from "./support/desk.js";
import { expect, expectAccessible, test as base } from "./support/fixtures.js";
import { send, transcript, widgetOf } from "./support/widget.js";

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
    for (const [language, label] of [["de", "Ihr Name"], ["zh-Hant", "您的姓名"], ["en", "Your name"]]) {
      await guide.getByRole("combobox").selectOption(language);
      await expect(widget.getByLabel(label)).toBeVisible();
      await expect(page.locator("html")).toHaveAttribute("lang", language);
    }
  });

  await widget.getByLabel("Your name").fill("Alex");
  await send(widget, "Can I move my flight?");
  await expect(widget.getByText("Your place in line")).toBeVisible();
  const [desk] = await Promise.all([context.waitForEvent("page"), guide.getByRole("link", { name: "Sign in as Mia" }).click()]);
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
    await expect.poll(async () => (await nodes()).some(({ site, reachable }) => site === "fra" && reachable)).toBe(false);
    await send(widget, "Saturday, please.");
    await expect(deskTranscript(desk).getByText("Saturday, please.")).toHaveCount(1);
    await reply(desk, "Done.");
    await expect(transcript(widget).locator(".message-text").last()).toHaveText("Done.");
    await expect(transcript(widget).getByText("Saturday, please.")).toHaveCount(1);
    await expect(frankfurt).toContainText("Down");
    await expectAccessible(page, "demo-outage");
  });

  const isFailedOver = async () => (await demo.api("ClusterService/GetStatus")).stats.sites.find(({ site }) => site === "fra").failedOver;
  await expect.poll(isFailedOver).toBe(true);
  const [admin] = await Promise.all([context.waitForEvent("page"), guide.getByRole("link", { name: /^Admin/ }).click()]);
  const drill = admin.getByRole("region", { name: "Failover drill" });
  await test.step("the cluster screen at another site joins the drill", async () => {
    await expect(admin.getByRole("rowheader", { name: /^Frankfurt cell \(c\d\)/ })).toBeVisible();
    await expect(drill).toContainText("This drill was started elsewhere");
    await expect(drill.getByRole("listitem").filter({ hasText: "Leaders moved" })).toContainText("≤");
    await expect(drill.getByRole("listitem").filter({ hasText: "Site reconnected" })).toContainText("Waiting");
    await expectAccessible(admin, "cluster-joined-drill");
  });

  await guide.getByRole("button", { name: "Bring Frankfurt back" }).click();
  await expect(frankfurt).toContainText("Up");
  await expect(guide.getByRole("button", { name: "Take Frankfurt down" })).toBeVisible();
  await expect(drill.getByRole("status")).toHaveText("Recovered");
  await expect.poll(isFailedOver).toBe(false);
});

test("without the demo, the page says so", async ({ page, cluster }) => {
  await page.goto(cluster.url);
  await expect(page.getByRole("status")).toContainText("without --no-demo");
  await expect(page.locator("iframe")).toBeHidden();
  await expect(page.getByRole("button", { name: /chat|advisor/ })).toHaveCount(0);
  await expectAccessible(page, "demo-off");
});
