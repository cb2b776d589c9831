// First-time setup of a cluster of real processes, in the browser alone.

import { apiClient, extendRoutingConfig } from "../support/cluster.js";
import { acceptOffer, goReady, reply, transcript } from "../support/desk.js";
import { PASSWORD, expect, expectAccessible, newId, railLink, signIn, test as base } from "../support/fixtures.js";
import { run, startProcesses } from "../support/processes.js";
import { send } from "../support/widget.js";

const test = base.extend({
  emptyCluster: async ({}, use) => {
    const cluster = await startProcesses();
    await use(cluster);
    await cluster.stop();
  },
  /** One node with the admin `ada`, who answers customers. */
  node: async ({}, use) => {
    const create = (flags) => run("init", "--single-node", "--name", "acme", ...flags);
    const node = await startProcesses({ sites: ["fra"], create });
    const leaders = async () => (await node.api("ClusterService/GetStatus")).groups.filter(({ leader }) => leader);
    await expect.poll(leaders).toHaveLength(2);
    const admin = { name: "ada", password: PASSWORD, setUpRouting: true, timeZone: "UTC" };
    await apiClient(node.url)("UserService/CreateFirstAdmin", {
      requestId: newId(),
      setupToken: node.setupToken,
      ...admin,
    });
    await use(node);
    await node.stop();
  },
});

const home = (page) => railLink(page, "Antiphon home");
const addUser = ({ api }, name, role) =>
  api("UserService/AddUser", { requestId: newId(), name, role, password: PASSWORD });

test("a new admin gets from an empty cluster to a first answered chat @gate", async ({ page, emptyCluster }) => {
  await page.goto(`${emptyCluster.url}/setup#${emptyCluster.setupToken}`);
  await page.getByLabel("Your name").fill("Ada Lovelace");
  await page.getByLabel("Company name").fill("Acme Travel");
  await page.getByLabel("Email address").fill("ada@acme.example");
  await page.getByLabel("Password").fill(PASSWORD);
  await expectAccessible(page, "setup-admin");
  await page.getByRole("button", { name: "Create account" }).click();

  const steps = page.getByRole("navigation", { name: "Setup steps" });
  await expect(steps).toContainText("0 of 5 done");
  await steps.getByRole("link", { name: "Opening hours" }).click();
  await page.getByRole("button", { name: "Always open" }).click();
  await expectAccessible(page, "setup-checklist");
  await page.getByRole("button", { name: "Save and continue" }).click();
  await expect(steps).toContainText("1 of 5 done");
  await steps.getByRole("link", { name: "Add chat to your site" }).click();
  await page.getByLabel("Company name").fill("Acme Travel");
  await page.getByLabel("Your site's address").fill("https://Shop.example/help/");
  await page.getByRole("button", { name: "Turn on chat" }).click();
  await expect(steps).toContainText("2 of 5 done");

  const [customer] = await Promise.all([
    page.context().waitForEvent("page"),
    page.getByRole("link", { name: "Try the widget" }).click(),
  ]);
  await expect(customer.getByText("Acme Travel").first()).toBeVisible();
  await send(customer, "Is this thing on?");

  await page.bringToFront();
  await railLink(page, "Inbox").click();
  await goReady(page);
  await acceptOffer(page);
  await expect(transcript(page)).toContainText("Is this thing on?");
  await reply(page, "Loud and clear.");
  await expect(customer.getByRole("log")).toContainText("Loud and clear.");

  await page.getByRole("link", { name: "Settings" }).click();
  await page.getByRole("link", { name: "Get started" }).click();
  await expect(steps).toContainText("2 of 5 done");
  await expectAccessible(page, "setup-done");
});

test("admins start on the setup list until one dismisses it, and others on their own screen", async ({
  page,
  newPerson,
  node,
}) => {
  await page.setViewportSize({ width: 1366, height: 657 });
  await signIn(page, node.url, "ada", "/");
  await expect(page).toHaveURL(/\/settings\/start\/email$/);
  await page.getByRole("link", { name: "Invite your team" }).click();
  await expect(page.getByText("No mailbox is connected")).toBeVisible();
  await expect(page.getByText("opens only on the server itself")).toBeVisible();
  await expectAccessible(page, "setup-team");
  await page.setViewportSize({ width: 390, height: 844 });
  await expectAccessible(page, "setup-team-phone");
  await page.setViewportSize({ width: 1366, height: 657 });

  const homes = { ROLE_ADMIN: /\/settings\/start/, ROLE_SUPERVISOR: /\/wallboard$/, ROLE_AGENT: /\/inbox/ };
  for (const [role, address] of Object.entries(homes)) {
    const people = [{ email: `${role.toLowerCase()}@acme.example` }];
    const { invitations } = await node.api("UserService/InviteUsers", { requestId: newId(), people, role });
    const invited = await newPerson();
    await invited.goto(invitations[0].link.url);
    await invited.getByLabel("Your name").fill("Kim");
    await invited.getByLabel("Password").fill(PASSWORD);
    await invited.keyboard.press("Enter");
    await expect(invited).toHaveURL(address);
    await invited.close();
  }

  await page.getByRole("button", { name: "Dismiss this list" }).click();
  await expect(page).toHaveURL(/\/inbox/);
  // Renaming the company does not bring the list back.
  await page.goto(`${node.url}/settings/company`);
  await page.getByRole("textbox", { name: "Company name" }).fill("Acme");
  await page.getByRole("button", { name: "Save" }).click();
  await expect(page.getByText("No unsaved changes")).toBeVisible();
  await home(page).click();
  await expect(page).toHaveURL(/\/inbox/);
  await addUser(node, "bea", "ROLE_ADMIN");
  const elsewhere = await newPerson();
  await signIn(elsewhere, node.url, "bea", "/");
  await expect(elsewhere).toHaveURL(/\/wallboard$/);
});

test("a step is ticked only while it works, and a list that was completed elsewhere ends", async ({ page, node }) => {
  const { api } = node;
  const steps = page.getByRole("navigation", { name: "Setup steps" });
  const saveWidget = async (settings) => {
    const { revision } = await api("WidgetService/GetWidgetSettings", { account: "website" });
    await api("WidgetService/SetWidgetSettings", { requestId: newId(), account: "website", revision, settings });
  };
  await extendRoutingConfig(api, '[channel_account.mail]\nchannel = "email"\nsite = "fra"\nqueue = "support"\n');
  const options = { address: "help@acme.example", imap_host: "127.0.0.1", smtp_host: "127.0.0.1", password: "secret" };
  const settings = { adapter: "email", options, allowPrivateHost: true };
  await api("ChannelService/SetChannel", { requestId: newId(), account: "mail", settings });
  await api("ChannelService/SetChannelEnabled", {
    requestId: newId(),
    account: "mail",
    enabled: false,
    reason: "Test",
  });
  await saveWidget({ enabled: true });
  await signIn(page, node.url, "ada", "/");
  await expect(steps).toContainText("0 of 5 done");
  await expect(steps).toContainText("Your mailbox is turned off");

  await steps.getByRole("link", { name: "Opening hours" }).click();
  await page.getByRole("button", { name: "Save and continue" }).click();
  await expect(steps).toContainText("1 of 5 done");
  await railLink(page, "Customers").click();
  await addUser(node, "bea", "ROLE_SUPERVISOR");
  await saveWidget({ enabled: true, allowedOrigins: ["https://shop.example"] });
  // No mail server runs here, so the test reports the mailbox as working.
  await page.route("**/ListChannels", async (route) => {
    const { channels } = await api("ChannelService/ListChannels");
    await route.fulfill({
      json: { channels: channels.map((channel) => ({ ...channel, health: "CHANNEL_HEALTH_UP" })) },
    });
  });
  await home(page).click();
  await expect(page).toHaveURL(/\/inbox/);
  expect((await api("UserService/GetCompany")).setupFinished).toBe(true);
});

test("the setup list opens while the cluster still waits for its sites", async ({ page }) => {
  const node = await startProcesses({ sites: ["fra"] });
  try {
    await addUser(node, "ada", "ROLE_ADMIN");
    await signIn(page, node.url, "ada", "/");
    await expect(page.getByText("once three sites have joined")).toBeVisible({ timeout: 15_000 });
  } finally {
    await node.stop();
  }
});
