// The settings for channels, hotlines, callbacks, attachments and the CRM, against a development cluster.

import { addAccounts, signature, startPeer } from "../support/channels.js";
import { HOSTILE, expect, expectAccessible, newId, railLink, shownAs, signIn, test } from "../support/fixtures.js";

const button = (scope, name) => scope.getByRole("button", { name, exact: true });
const input = (scope, label) => scope.getByLabel(label, { exact: true });
const open = (page, name) =>
  page.getByRole("navigation", { name: "Settings" }).getByRole("link", { name, exact: true }).click();

async function action(page, row, name) {
  await page.getByRole("button", { name: `Actions for ${row}` }).click();
  await page.getByRole("menuitem", { name }).click();
}

async function submit(page, name) {
  await button(page.getByRole("dialog"), name).click();
  await expect(page.getByRole("dialog")).toBeHidden();
}

async function save(page) {
  await button(page, "Save").click();
  await expect(page.getByText("No unsaved changes")).toBeVisible();
}

test("an admin connects, tests, disables and disconnects a channel", async ({ page, cluster, team, ended }) => {
  const [account, mailbox] = await addAccounts(cluster, team, { inbox: "app", mail: "email" });
  const secret = `whsec_${Buffer.alloc(32, 9).toString("base64")}`;
  const url = await startPeer(ended, (isSignedWith) => (isSignedWith(secret) ? { id: newId() } : 401));
  const stored = () => cluster.api("ChannelService/GetChannel", { account });
  const dialog = page.getByRole("dialog");
  await signIn(page, cluster.url, "admin", "/settings/channels");
  await page.getByRole("link", { name: shownAs(account) }).click();
  await input(page, "Provider").selectOption("custom");
  await input(page, "API address (required)").fill(url);
  await input(page, "Signing secret (required)").fill(secret);
  await input(page, "Allow a private host").check();
  await input(page, "Name that customers know").fill("Inbox");
  for (const [at, fallback] of [team.account, mailbox].entries()) {
    await button(page, "Add a fallback").click();
    await input(page, `Fallback ${at + 1}`).selectOption(fallback);
  }
  await button(page, "Move Fallback 2 up").click();
  await button(page, "Add a template").click();
  await input(page, "Template 1").fill("order_update");
  await input(page, "Language 1").fill("en_US");
  await input(page, "Text 1").fill("Order {{1}} has shipped.");
  await input(page, "Header (optional) 1").fill("For {{first_name}}");
  await input(page, "Buttons, one on each line (optional) 1").fill("Call us\nhttps://shop.example/{{1}}");
  await input(page, "Reply window in hours").fill("24");
  await expectAccessible(page, "channels-form");
  await save(page);
  expect((await stored()).settings).toMatchObject({
    options: { api_url: url },
    fallbackAccounts: [mailbox, team.account],
    replyWindowMs: "86400000",
    templates: [
      { name: "order_update", header: "For {{first_name}}", buttons: ["Call us", "https://shop.example/{{1}}"] },
    ],
  });
  await expect(input(page, "Signing secret (required)")).toHaveValue("");
  await expect(page.getByRole("region", { name: "Webhook URLs" })).toContainText(`/channels/${account}`);

  // Disabling changes the revision, which must not look like another person's edit. The secret survives the save.
  await input(page, "Hotline during an outage").fill("+49 800 123");
  for (const verb of ["Disable", "Enable"]) {
    await action(page, shownAs(account), verb);
    await input(dialog, "Reason, for the audit log").fill("Maintenance");
    await submit(page, verb);
    await expect(page.getByText("This channel is disabled.")).toBeVisible({ visible: verb === "Disable" });
  }
  await save(page);
  await button(page, "Test").click();
  await expect(dialog.getByRole("listitem")).toHaveText([/Access for sending · Works/, /Nothing received yet/]);
  await input(dialog, "Recipient of a test message").fill("me");
  await page.keyboard.press("Enter");
  await expect(dialog).toContainText("Test message · Works");
  await expectAccessible(page, "channels-test");
  await page.keyboard.press("Escape");

  const body = JSON.stringify({ events: [{ type: "message", junk: HOSTILE + "x".repeat(60_000) }] });
  const timestamp = String(Math.floor(Date.now() / 1000));
  const headers = {
    "webhook-id": "1",
    "webhook-timestamp": timestamp,
    "webhook-signature": signature(secret, "1", timestamp, body),
  };
  expect((await fetch(`${cluster.url}/channels/${account}`, { method: "POST", headers, body })).status).toBe(200);
  await action(page, shownAs(account), "Suspended messages");
  await page.getByRole("region", { name: "Suspended messages" }).getByRole("link").click();
  const raw = page.getByRole("region", { name: "Raw text" });
  await expect(raw).toContainText("<script>alert(1)</script> javascript:alert(1) \\u{202e}gpj.exe");
  expect(await raw.evaluate((element) => element.scrollWidth - element.clientWidth)).toBe(0);
  await expectAccessible(page, "suspended");
  await button(page, "Delete").click();
  await submit(page, "Delete");
  await expect(page.getByText("No suspended messages")).toBeVisible();

  await railLink(page, "Settings").click();
  await open(page, "Channels");
  const row = page.getByRole("row").filter({ has: button(page, `Actions for ${shownAs(account)}`) });
  await expect(row).toContainText(/Inbox.*Your own system.*Up/s);
  await expectAccessible(page, "channels-list");
  await action(page, shownAs(account), "Disconnect");
  await submit(page, "Disconnect");
  await expect(row).not.toContainText("Your own system");
});

test("an admin sets up a hotline, callbacks, attachments and the CRM", async ({ page, cluster, team, ended }) => {
  const { api } = cluster;
  const [voice] = await addAccounts(cluster, team, { phone: "voice" });
  const dialog = page.getByRole("dialog");
  await signIn(page, cluster.url, "admin", `/settings/channels/${voice}`);
  await page.getByRole("link", { name: "Hotline" }).click();
  await input(page, "Dialed number").fill("+498001234567");
  await input(page, "Allowed sources").fill("203.0.113.0/24");
  await button(page, "Add a PBX").click();
  await input(page, "Site 1").selectOption("fra");
  await input(page, "SIP URI 1").fill("sip:support@pbx.example.com");
  await button(page, "Save").click();
  await expect(page.getByRole("alert")).toContainText("is not a SIP URI with an IP address");
  await input(page, "SIP URI 1").fill("sip:support@127.0.0.1:5999");
  await save(page);
  await expect(page.getByRole("region", { name: "Status" }).getByRole("listitem")).toHaveText([
    /Frankfurt.*Not checked/s,
  ]);
  await expectAccessible(page, "channels-hotline");
  await button(page, "Remove").click();
  await submit(page, "Remove");
  expect((await api("HotlineService/ListHotlines")).hotlines).toEqual([]);

  await open(page, "Channels");
  await page.getByRole("link", { name: team.accountName }).click();
  await page.getByRole("link", { name: "Callback" }).click();
  await input(page, "Offer a phone call").check();
  await save(page);
  await expectAccessible(page, "channels-callbacks");
  expect((await api("CallbackService/GetCallbackSettings", { account: team.account })).settings).toEqual({
    phone: true,
  });

  await open(page, "Spam and attachments");
  await input(page, "Largest file in MB").fill("2.5");
  // The cluster refuses a type that it does not know.
  for (const type of await page.getByRole("checkbox").all()) await type.check();
  await save(page);
  await expectAccessible(page, "channels-attachments");
  expect((await api("AttachmentService/GetAttachmentSettings")).settings.sizeBytesMax).toBe("2621440");

  let secret = "";
  const url = await startPeer(ended, (isSignedWith) => (isSignedWith(secret) ? { orders: [{ id: "A-17" }] } : 401));
  await open(page, "Integrations");
  await button(page, "Add an endpoint").click();
  await input(dialog, "URL").fill(url);
  await input(dialog, "Allow a private host").check();
  await input(dialog, "Signing secret").fill("hunter2");
  await button(dialog, "Save").click();
  await expect(dialog.getByRole("alert")).toContainText("must be whsec_");
  await expectAccessible(page, "channels-crm");
  await input(dialog, "Signing secret").fill("");
  await button(dialog, "Save").click();
  secret = await dialog.getByRole("code").textContent();
  await page.keyboard.press("Escape");
  const { customerId } = await api("CustomerService/CreateCustomer", {
    requestId: newId(),
    identities: [{ account: team.account, address: "jo" }],
  });
  await expect
    .poll(() => api("CustomerService/GetCrmRecords", { customerId }))
    .toMatchObject({ orders: [{ id: "A-17" }] });

  const kiosk = `kiosk-${newId().slice(0, 6)}`;
  await open(page, "Channels");
  await button(page, "Add a channel").click();
  await page.getByRole("link", { name: "Your app" }).click();
  await input(page, "Name").fill(kiosk);
  await input(page, "Queue").selectOption(team.queue);
  await button(page, "Add this channel").click();
  await page.getByText("Queue and workload").click();
  await expect(input(page, "Queue")).toHaveValue(team.queue);
  await action(page, kiosk, "Remove");
  await submit(page, "Remove");
  expect((await api("ClusterService/GetRoutingConfig")).toml).not.toContain(kiosk);
});

test("an admin lists the aliases of a mailbox", async ({ page, cluster, team }) => {
  const [account] = await addAccounts(cluster, team, { aliased: "email" });
  const settings = { adapter: "simulated", options: { kind: "mailbox" } };
  await cluster.api("ChannelService/SetChannel", { requestId: newId(), account, settings });
  await signIn(page, cluster.url, "admin", "/settings/channels");
  await page.getByRole("link", { name: shownAs(account) }).click();
  const aliases = ["billing@aliases.test", "returns@aliases.test"];
  await input(page, "Aliases").fill(aliases.join("\n"));
  await expectAccessible(page, "settings-mailbox-aliases");
  await save(page);
  expect((await cluster.api("ChannelService/GetChannel", { account })).settings.aliases).toEqual(aliases);
});

test("connecting email guides the app registration and explains a failed sign-in", async ({ page, cluster }) => {
  await signIn(page, cluster.url, "admin", "/settings/channels?new=email");
  await expect(page.getByRole("group", { name: "Redirect address" })).toContainText("/settings/start/email");
  await expect(page.getByText("Hello Anna,")).toBeVisible();
  await expectAccessible(page, "connect-email-google");
  await page.getByRole("radio", { name: "Other", exact: true }).check();
  await page.getByText("Server settings").click();
  await input(page, "Incoming mail server").fill("127.0.0.1:1");
  await input(page, "Email address").fill("help@x.test");
  await input(page, "Password").fill("secret");
  await button(page, "Turn on email").click();
  await expect(page.getByText("This server is in a private network.")).toBeVisible();
  await input(page, "The mail server is in our private network").check();
  await button(page, "Sign in and test").click();
  await expect(page.getByText("The server does not answer.")).toBeVisible();
  await expectAccessible(page, "connect-email-problem");
});
