// Files, reply limits, outages without a fallback, outbound conversations and callbacks in the inbox.

import { createHmac, randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";

import { acceptOffer, attach, chooseFiles, goReady, message, reply, textFile, transcript } from "../support/desk.js";
import { HOSTILE, expect, expectAccessible, newId, signIn, test } from "../support/fixtures.js";
import { choose } from "../support/inbox.js";
import { connectChannels } from "../support/simulator.js";

const composer = (page) => page.getByRole("textbox", { name: "Reply", exact: true });
const alert = (page, text) => page.getByRole("alert").filter({ hasText: text });

async function chooseAction(page, name) {
  await choose(page, "More actions", name);
  return page.getByRole("dialog", { name });
}

/** Pastes or drops a text file. */
function transferFile(locator, type, name) {
  return locator.evaluate(
    (element, [type, name]) => {
      const data = new DataTransfer();
      data.items.add(new File([name], name));
      const options = { bubbles: true, cancelable: true, clipboardData: data, dataTransfer: data };
      element.dispatchEvent(new (type === "paste" ? ClipboardEvent : DragEvent)(type, options));
    },
    [type, name],
  );
}

/** Holds the requests that match `url` until the returned function is called. */
async function holdRequests(page, url) {
  let release;
  const released = new Promise((resolve) => (release = resolve));
  await page.route(url, (route) => released.then(() => route.continue()));
  return release;
}

test("an agent attaches, sends, previews and downloads files", async ({ page, cluster, team }) => {
  await signIn(page, cluster.url, team.agent, "/inbox");
  await goReady(page);
  const { conversationId } = await team.openConversation("Can you send me the seat map?");
  await acceptOffer(page);
  const draft = page.getByRole("list", { name: "Attached files" }).getByRole("listitem");

  const program = {
    name: "photo.png",
    mimeType: "image/png",
    buffer: Buffer.from("\x7fELF\x02\x01\x01".padEnd(128, "\0"), "latin1"),
  };
  await chooseFiles(page, [program, textFile("huge.txt", "x".repeat(26 << 20))]);
  await expect(alert(page, "photo.png is a type of file that is not allowed.")).toBeVisible();
  await expect(alert(page, "huge.txt is too large. The limit is 25 MB.")).toBeVisible();
  await expect(draft).toHaveCount(0);
  await expectAccessible(page, "desk-upload-errors");

  // A reply cannot overtake its file.
  const releaseUploads = await holdRequests(page, "**/files/*");
  await transferFile(composer(page), "paste", "pasted.txt");
  await expect(page.getByRole("progressbar", { name: "Uploading pasted.txt" })).toBeVisible();
  await composer(page).press("Enter");
  await expect(alert(page, "Wait until the files are uploaded")).toBeVisible();
  releaseUploads();
  await expect(page.getByRole("progressbar")).toHaveCount(0);
  await transferFile(transcript(page), "drop", "dropped.txt");
  await expect(draft).toHaveText([/pasted\.txt.*kB/, /dropped\.txt.*kB/]);
  await page.getByRole("button", { name: "Remove pasted.txt" }).click();

  // A note's file never joins the reply.
  await page.getByRole("button", { name: "Note", exact: true }).click();
  await expect(page.getByRole("button", { name: /^Ticket status/ })).toBeVisible();
  await transferFile(transcript(page), "drop", "internal.txt");
  await expect(draft).toHaveText([/internal\.txt.*kB/]);
  await page.reload();
  await expect(draft).toHaveText([/internal\.txt/]);
  await page.getByRole("button", { name: "Reply", exact: true }).click();
  await expect(draft).toHaveText([/dropped\.txt/]);
  await expect(page.getByRole("button", { name: "Hold" })).toBeVisible();
  await attach(page, { name: "seats.png", mimeType: "image/png", buffer: await page.screenshot() });

  // A reply without text is sent, and its preview does not change its size. Later rows can still move it.
  const releaseDownloads = await holdRequests(page, "**/files/*");
  await composer(page).press("Enter");
  const sent = message(page, "dropped.txt");
  await expect(sent).toContainText("Sent");
  const { width, height } = await sent.boundingBox();
  releaseDownloads();
  await expect(sent.locator("img")).toHaveJSProperty("naturalWidth", 1440);
  expect(await sent.boundingBox()).toMatchObject({ width, height });
  const { items } = await cluster.api("SupervisorService/GetTranscript", { conversationId });
  expect(items.at(-1).message.attachments.map(({ name }) => name)).toEqual(["dropped.txt", "seats.png"]);

  const [download] = await Promise.all([
    page.waitForEvent("download"),
    sent.getByRole("button", { name: /dropped\.txt/ }).click(),
  ]);
  expect([download.suggestedFilename(), await readFile(await download.path(), "utf8")]).toEqual([
    "dropped.txt",
    "dropped.txt",
  ]);
  await attach(page, textFile(`${"长".repeat(80)}.txt`));
  await expectAccessible(page, "desk-files");
  await sent.getByRole("button", { name: "View seats.png" }).click();
  await expect(page.getByRole("dialog").getByRole("img", { name: "seats.png" })).toBeVisible();
  await expectAccessible(page, "desk-image");

  // The shortest retention is a day.
  await page.route(/\/Get(Ticket)?Download$/, (route) =>
    route.fulfill({ status: 404, json: { code: "not_found", reason: "NOT_FOUND" } }),
  );
  await page.reload();
  await expect(sent.getByRole("button", { name: "seats.png No longer available" })).toBeDisabled();
  await sent.getByRole("button", { name: /dropped\.txt/ }).click();
  await expect(sent.getByRole("button", { name: "dropped.txt No longer available" })).toBeDisabled();
});

test("an agent writes first with a template, and moves the conversation by hand", async ({ page, cluster, team }) => {
  const templates = [
    {
      name: "delay",
      language: "en_US",
      header: "For {{first_name}}",
      text: "Hello {{first_name}}, flight {{1}} is delayed.",
      buttons: ["Call us", "https://air.example/{{1}}"],
    },
  ];
  // With a fallback, a reply outside the window would go by email.
  const channels = await connectChannels(cluster, team, { templates, fallbackAccounts: [] });
  const { messenger, mailbox } = await channels.createCustomer();
  await signIn(page, cluster.url, team.agent, "/inbox");
  await goReady(page);

  await choose(page, "New", "New conversation");
  const outbound = page.getByRole("dialog", { name: "New conversation" });
  await outbound.getByLabel("Channel").selectOption(channels.wechat);
  await outbound.getByLabel("Address").fill("li-wei");
  await outbound.getByLabel("Customer's name").fill("Li Wei");
  await expectAccessible(page, "desk-outbound");
  await outbound.getByRole("button", { name: "Start conversation" }).click();

  // The customer has never written.
  await expect(alert(page, "The reply window of WeChat is closed.")).toBeVisible();
  await reply(page, "Are you there?");
  await expect(message(page, "Are you there?")).toContainText(/Held.*The reply window is closed/);
  await expectAccessible(page, "desk-window-closed");
  await page.getByRole("button", { name: "Send a template" }).click();
  const template = page.getByRole("dialog", { name: "Send a template" });
  await template.getByLabel("First name").fill("Li");
  await template.getByLabel("Value 1").fill("LH 728");
  await template.getByLabel("End of the link of button 2").fill("lh728");
  await expect(template.getByRole("group", { name: "Preview" })).toHaveText(
    /For Li\s*Hello Li, flight LH 728 is delayed.\s*Call us\s*https:\/\/air.example\/lh728/,
  );
  await expectAccessible(page, "desk-template");
  await template.getByRole("button", { name: "Send", exact: true }).click();
  await messenger.expectToReceive("[delay] LH 728, lh728, Li");
  await expect(message(page, "flight LH 728")).toContainText("Sent");
  await messenger.write("Please send the details by email.");
  await messenger.expectToReceive("Are you there?");
  await expect(message(page, "Are you there?")).toContainText("Sent");
  await expect(page.getByRole("group", { name: "Channel" })).toContainText("4 replies left");
  await expect(alert(page, "reply window")).toHaveCount(0);

  const move = await chooseAction(page, "Move to another channel");
  await move.getByRole("radio", { name: "Email li.wei@example.com" }).check();
  await expectAccessible(page, "desk-move");
  await move.getByRole("button", { name: "Move", exact: true }).click();
  await expect(transcript(page)).toContainText(
    "Ada Lovelace changed the channel. The conversation continues by email.",
  );
  await reply(page, "The new time is 14:20.");
  await mailbox.expectToReceive("The new time is 14:20.");

  const link = await chooseAction(page, "Link to the web chat");
  await expectAccessible(page, "desk-resume-link");
  await link.getByRole("button", { name: "Send", exact: true }).click();
  await expect(page.getByText("The link is on its way by Email.")).toBeVisible();
  // The first link came with the move.
  const links = async () => (await mailbox.received()).match(/http\S+\/resume#\S+/g) ?? [];
  await expect.poll(links).toHaveLength(2);
  await expect(page.getByText("/resume#")).toHaveCount(0);
  const url = (await links())[1];
  await cluster.api("DeliveryService/RedeemResumeLink", { requestId: newId(), token: url.split("#")[1] });
  await expect(transcript(page)).toContainText(
    "The customer changed the channel. The conversation continues in the web chat.",
  );
});

test("replies wait for a channel without a fallback, and a supervisor sees that and the callbacks", async ({
  page,
  newPerson,
  cluster,
  team,
}) => {
  const channels = await connectChannels(cluster, team, { fallbackAccounts: [] });
  await cluster.api("CallbackService/SetCallbackSettings", {
    requestId: newId(),
    account: team.account,
    settings: { phone: true },
  });
  const supervisor = await newPerson();
  await Promise.all([
    signIn(page, cluster.url, team.agent, "/inbox").then(() => goReady(page)),
    signIn(supervisor, cluster.url, team.supervisor, "/inbox"),
  ]);
  const stranger = channels.phone(channels.wechat, "stranger", HOSTILE);
  await stranger.write(`${HOSTILE}\n> ${"x".repeat(3_000)}`);
  await acceptOffer(page);
  await page.getByRole("button", { name: "Show all" }).click();
  expect(await transcript(page).evaluate((log) => log.scrollWidth - log.clientWidth)).toBe(0);

  await channels.setOutage(channels.wechat, true);
  await reply(page, "One moment, please.");
  await expect(alert(page, "WeChat is down. 1 reply is waiting")).toBeVisible();
  await expect(message(page, "One moment")).toContainText(/Held.*It is sent when the channel is back/);
  await expectAccessible(page, "desk-channel-down");
  await supervisor.goto(page.url().replace("/inbox/mine/", "/inbox/all/"));
  await expect(alert(supervisor, "WeChat is down. 1 reply is waiting")).toBeVisible();
  await expect(message(supervisor, "One moment")).toContainText(/Held.*It is sent when the channel is back/);
  await expectAccessible(supervisor, "watched-channel-down");
  await channels.setOutage(channels.wechat, false);
  await stranger.expectToReceive("One moment, please.");
  await expect(message(page, "One moment")).toContainText("Sent");
  await expect(alert(page, "WeChat is down.")).toHaveCount(0);

  const request = {
    account: team.account,
    customer: "4711",
    displayName: "Katrin Brandt",
    phone: "+49 69 1234567",
    text: "Please call me.",
  };
  await cluster.api("CallbackService/RequestCallback", { requestId: newId(), ...request });
  await acceptOffer(page);
  await supervisor.getByRole("link", { name: "Live", exact: true }).click();
  await supervisor.getByRole("tab", { name: "Callbacks" }).click();
  await supervisor.getByRole("link", { name: /Katrin Brandt.*\+49/ }).click();
  for (const [person, name] of [
    [page, "desk-callback"],
    [supervisor, "callbacks"],
  ]) {
    const card = person.getByRole("group", { name: "Callback" });
    await expect(card.getByRole("link")).toHaveAttribute("href", "tel:+49691234567");
    await expect(card).toContainText("Not verified");
    await expectAccessible(person, name);
  }
});

/** Connects an account to a bridge that answers pings, and refuses every reply while `isOverQuota`. */
async function connectBridge(cluster, account) {
  const key = randomBytes(32);
  const bridge = { isOverQuota: true, attempts: 0, delivered: [] };
  const server = createServer(async (request, response) => {
    const { type, text } = await json(request);
    if (type !== "message") return response.end();
    bridge.attempts += 1;
    if (bridge.isOverQuota) return response.writeHead(403).end(JSON.stringify({ code: "quota", reason: "500 a day" }));
    bridge.delivered.push(text);
    response.end();
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  const options = { api_url: `http://127.0.0.1:${server.address().port}/`, secret: `whsec_${key.toString("base64")}` };
  bridge.saveSettings = async () => {
    const { revision } = await cluster.api("ChannelService/GetChannel", { account });
    const settings = { adapter: "custom", options, allowPrivateHost: true, displayName: "Shop app" };
    await cluster.api("ChannelService/SetChannel", { requestId: newId(), account, settings, revision });
  };
  bridge.write = async (text) => {
    const [id, now] = [newId(), String(Math.floor(Date.now() / 1000))];
    const body = JSON.stringify({ events: [{ type: "message", id, sender: "ann", senderName: "Ann Lee", text }] });
    const signature = createHmac("sha256", key).update(`${id}.${now}.${body}`).digest("base64");
    const headers = { "webhook-id": id, "webhook-timestamp": now, "webhook-signature": `v1,${signature}` };
    return (await fetch(`${cluster.url}/channels/${account}`, { method: "POST", headers, body })).status;
  };
  await bridge.saveSettings();
  return bridge;
}

test("a provider's quota holds the replies, and the agent sees why", async ({ page, cluster, team }) => {
  const { wechat: account } = await connectChannels(cluster, team, { fallbackAccounts: [] });
  const bridge = await connectBridge(cluster, account);
  await signIn(page, cluster.url, team.agent, "/inbox");
  await goReady(page);
  await expect.poll(() => bridge.write("Where is my order?")).toBe(200);
  await acceptOffer(page);
  const replies = ["One moment, please.", "It ships today."];
  for (const text of replies) {
    await reply(page, text);
    await expect(message(page, text)).toContainText(/Held.*The provider's sending limit is reached/);
  }
  await expect(alert(page, "Shop app is down. 2 replies are waiting")).toBeVisible();
  await expectAccessible(page, "desk-quota");
  expect(bridge.attempts).toBe(1);

  bridge.isOverQuota = false;
  await bridge.saveSettings();
  await expect(message(page, "It ships today.")).toContainText("Sent");
  expect(bridge.delivered).toEqual(replies);
});
