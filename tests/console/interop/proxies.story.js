// The console and the widget behind real proxies. `tests/interop/proxies/run.sh` starts those, and then runs this.

import { apiClient } from "../support/cluster.js";
import { acceptOffer, goReady, reply, transcript as deskTranscript } from "../support/desk.js";
import { createTeam, expect, signIn, test } from "../support/fixtures.js";
import { openWidget, send, transcript as widgetTranscript } from "../support/widget.js";

const cluster = { url: process.env.CLUSTER_URL, api: apiClient(process.env.CLUSTER_URL, "dev") };
const LARGE_FILE = { name: "large.txt", mimeType: "text/plain", buffer: Buffer.alloc(2 << 20, "a") };
const OWN_CA = { ignoreHTTPSErrors: true };
const NGINX_READ_TIMEOUT_MS = 60_000;

test.use(OWN_CA);

/** Starts a chat at a site. The widget is loaded from the public address, and so calls another origin. */
async function startChat(agent, customer, site) {
  const team = await createTeam(cluster, { site });
  await signIn(agent, `https://${site}.example.com`, team.agent, "/inbox");
  await goReady(agent);
  const widget = await openWidget(customer, cluster, team.account, { url: "https://support.example.com" });
  await send(widget, "Hello");
  await acceptOffer(agent);
  await reply(agent, "How can I help?");
  await expect(widgetTranscript(widget)).toContainText("How can I help?");
  return widget;
}

/** Returns a list that receives the URL of each later request that matches. */
function recordRequests(page, matches) {
  const urls = [];
  page.on("request", (request) => matches(request) && urls.push(request.url()));
  return urls;
}

for (const [proxy, site] of Object.entries({ nginx: "fra", Caddy: "sha" })) {
  test(`a chat with a large file works behind the shipped configuration for ${proxy}`, async ({ page, newPerson }) => {
    const widget = await startChat(page, await newPerson(OWN_CA), site);
    await widget.locator("input[type=file]").setInputFiles(LARGE_FILE);
    await expect(widget.getByText("2 MB")).toBeVisible();
    await send(widget, "Here it is");
    await expect(deskTranscript(page)).toContainText("large.txt");
  });
}

test("behind a bare proxy_pass, idle streams stay open, and a 413 is explained", async ({ page, newPerson }) => {
  const customer = await newPerson(OWN_CA);
  const widget = await startChat(page, customer, "iad");
  const isStream = (request) => /StreamConversation|AgentSession|WatchInbox/.test(request.url());
  const reopened = [page, customer].map((person) => recordRequests(person, isStream));

  const uploads = recordRequests(page, (request) => request.method() === "PUT");
  await page.locator("input[type=file]").setInputFiles(LARGE_FILE);
  await expect(page.getByText("large.txt is too large for a proxy")).toBeVisible();
  await widget.locator("input[type=file]").setInputFiles(LARGE_FILE);
  await expect(widget.getByText("This file is too large to send here.")).toBeVisible();

  await page.waitForTimeout(NGINX_READ_TIMEOUT_MS + 5_000);
  await reply(page, "Still here");
  await expect(widgetTranscript(widget)).toContainText("Still here");
  expect(reopened).toEqual([[], []]);
  expect(uploads).toHaveLength(1);
});

test("both sides see a warning when a proxy holds their streams back", async ({ playwright, launchOptions }) => {
  const args = [...launchOptions.args, "--host-resolver-rules=MAP *.example.com 127.0.0.10"];
  const browser = await playwright.chromium.launch({ ...launchOptions, args });
  const [agent, customer] = [await browser.newPage(OWN_CA), await browser.newPage(OWN_CA)];
  const team = await createTeam(cluster);
  await signIn(agent, "https://support.example.com", team.agent, "/inbox");
  const widget = await openWidget(customer, cluster, team.account, { url: "https://support.example.com" });
  await send(widget, "Hello");
  await expect(agent.getByText("Live updates are not getting through.")).toBeVisible();
  await expect(widget.getByText("Replies cannot be shown right now.")).toBeVisible();
  if (process.env.SCREENSHOTS) {
    await agent.screenshot({ path: "screenshots/inbox-blocked.png" });
    await customer.screenshot({ path: "screenshots/widget-blocked.png" });
  }
  await browser.close();
});
