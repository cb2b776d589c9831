// First-time setup of a cluster of real processes, in the browser alone.

import { acceptOffer, goReady, reply, transcript } from "./support/desk.js";
import { PASSWORD, expect, expectAccessible, test as base } from "./support/fixtures.js";
import { startProcesses } from "./support/processes.js";
import { send } from "./support/widget.js";

const test = base.extend({
  emptyCluster: async ({}, use) => {
    const cluster = await startProcesses();
    await use(cluster);
    await cluster.stop();
  },
});

test("a new admin gets from an empty cluster to a first answered chat @gate", async ({ page, emptyCluster }) => {
  await page.goto(emptyCluster.url);
  await page.getByLabel("Setup token").fill(emptyCluster.setupToken);
  await page.getByLabel("Full name").fill("Ada Lovelace");
  await page.getByLabel("User name").fill("ada");
  await page.getByLabel("Password").fill(PASSWORD);
  await expectAccessible(page, "setup-admin");
  await page.getByRole("button", { name: "Create the admin" }).click();

  await expect(page.getByText("1 of 5 done")).toBeVisible();
  await page.getByLabel("Company name").fill("Acme Travel");
  await expectAccessible(page, "setup-checklist");
  await page.getByRole("button", { name: "Review changes" }).click();
  await page.getByRole("button", { name: "Apply" }).click();
  await expect(page.getByText("4 of 5 done")).toBeVisible();

  const [customer] = await Promise.all([
    page.context().waitForEvent("page"),
    page.getByRole("link", { name: "Try the widget" }).click(),
  ]);
  await expect(customer.getByText("Acme Travel").first()).toBeVisible();
  await send(customer, "Is this thing on?");

  await page.bringToFront();
  await page.getByRole("link", { name: "Open the inbox" }).click();
  await goReady(page);
  await acceptOffer(page);
  await expect(transcript(page)).toContainText("Is this thing on?");
  await reply(page, "Loud and clear.");
  await expect(customer.getByRole("log")).toContainText("Loud and clear.");

  await page.getByRole("link", { name: "Settings" }).click();
  await expect(page.getByText("5 of 5 done")).toBeVisible();
  await expectAccessible(page, "setup-done");
});
