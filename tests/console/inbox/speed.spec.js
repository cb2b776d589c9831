// How many requests and round trips the inbox needs, and what it shows without waiting for them.

import { serverStream } from "../../../crates/apps/console/ui/lib/api/connect.js";
import { apiClient } from "../support/cluster.js";
import { acceptOffer, goReady } from "../support/desk.js";
import { openSection } from "../support/details.js";
import { createTeam, expect, expectAccessible, newId, signIn, test } from "../support/fixtures.js";
import { bodyOf, choose, mailFrom, openRow, openView, rows, thread } from "../support/inbox.js";
import { connectChannels } from "../support/simulator.js";

/** A page that makes no request for this long waits for a response or for the user. */
const QUIET_MS = 1_500;
/** The heartbeats belong to no action, and the response for their worker's script is not reported to the page. */
const isHeartbeat = (url) => /\/(Heartbeat|heartbeat-worker\.js)$/.test(url);

/** Signs in an agent whose team has a mailbox. */
async function openDesk(page, cluster, view) {
  const team = await createTeam(cluster, { queueOptions: "" });
  const { phone, mail } = await connectChannels(cluster, team);
  await signIn(page, cluster.urls.fra, team.agent, `/inbox/${view}`);
  return { ...team, mail, mailbox: (name) => phone(mail, `${name.toLowerCase()}@example.com`, name) };
}

/** Follows the requests that leave the browser, which those that its cache answers do not. */
async function watchNetwork(page) {
  const session = await page.context().newCDPSession(page);
  const sent = new Map();
  const unanswered = new Set();
  let activeMs = Date.now();
  function finish({ requestId, response }) {
    if (unanswered.delete(requestId)) activeMs = Date.now();
    if (response?.fromDiskCache) sent.delete(requestId);
  }
  session.on("Network.requestWillBeSent", ({ requestId, request }) => {
    if (isHeartbeat(request.url) || !request.url.startsWith("http")) return;
    sent.set(requestId, request.url.split("/").at(-1));
    unanswered.add(requestId);
    activeMs = Date.now();
  });
  session.on("Network.requestServedFromCache", ({ requestId }) => sent.delete(requestId));
  session.on("Network.responseReceived", finish);
  session.on("Network.loadingFailed", finish);
  await session.send("Network.enable");
  const held = [];
  session.on("Fetch.requestPaused", (request) => held.push(request));
  const isHeld = (id) => held.some(({ networkId }) => networkId === id);
  const release = () =>
    Promise.allSettled(held.splice(0).map(({ requestId }) => session.send("Fetch.continueRequest", { requestId })));
  async function untilQuiet() {
    activeMs = Date.now();
    const state = () => ({
      awaited: [...unanswered].filter((id) => !isHeld(id)).map((id) => sent.get(id) ?? id),
      isIdle: Date.now() - activeMs > QUIET_MS,
    });
    await expect.poll(state, { intervals: [100], timeout: 60_000 }).toEqual({ awaited: [], isIdle: true });
  }
  return {
    /** Returns the last segment of each request that `act` leads to, sorted. */
    async requestsOf(act) {
      await untilQuiet();
      sent.clear();
      await act();
      await untilQuiet();
      return [...sent.values()].sort();
    },
    /** Answers the matching requests in rounds, and returns how many rounds pass until `goal` is visible. */
    async roundTripsOf(urlPattern, act, goal) {
      unanswered.clear();
      await session.send("Fetch.enable", { patterns: [{ urlPattern }] });
      const acting = act();
      let rounds = 0;
      do {
        await expect.poll(() => held.length).toBeGreaterThan(0);
        if (rounds++ === 0) await untilQuiet();
        await release();
        await untilQuiet();
      } while (!(await goal.isVisible()));
      await release();
      await session.send("Fetch.disable");
      await acting;
      return rounds;
    },
    clearCache: () => session.send("Network.clearBrowserCache"),
  };
}

/** Holds back the calls of a method. The result's `release` lets them go on, or answers them with `refusal`. */
async function holdCalls(page, method) {
  let release;
  const released = new Promise((resolve) => {
    release = resolve;
  });
  await page.route(`**/${method}`, async (route) => {
    const refusal = await released;
    await (refusal ? route.fulfill({ status: 403, json: refusal }) : route.continue());
  });
  return { release };
}

test("the inbox loads in a few round trips", async ({ page, cluster }) => {
  const desk = await openDesk(page, cluster, "unassigned");
  await desk.mailbox("Clara").write("Where is it?", { subject: "Late parcel" });
  const usable = page.locator("main:has(.list-row)").getByRole("button", { name: /^Status:/ });
  await expect(usable).toBeVisible();
  const network = await watchNetwork(page);
  await network.requestsOf(() => {});
  // The page must not give up on the requests that this test holds back.
  await page.addInitScript(() => {
    const { setTimeout } = window;
    window.setTimeout = (call, ms) => setTimeout(call, ms >= 1_000 ? ms * 100 : ms);
  });
  const load = () => page.goto(`${cluster.urls.fra}/inbox/unassigned`, { waitUntil: "commit" });

  const requests = await network.requestsOf(() => load().then(() => expect(usable).toBeVisible()));
  await page.goto("about:blank");
  // The page itself is one more, and the cache has all other files.
  const warm = 1 + (await network.roundTripsOf("*/antiphon.*", load, usable));
  await page.goto("about:blank");
  await network.clearCache();
  const cold = await network.roundTripsOf("*", load, usable);
  console.log(`Warm: ${requests.length} requests in ${warm} round trips (${requests.join(", ")}). Cold: ${cold}.`);
  expect(requests.length).toBeLessThanOrEqual(20);
  expect(requests.filter((name) => /\.(js|css)$/.test(name))).toEqual([]);
  expect(warm).toBeLessThanOrEqual(4);
  expect(cold).toBeLessThanOrEqual(6);
});

test("a view needs one request, and a long thread two", async ({ page, cluster }) => {
  const desk = await openDesk(page, cluster, "mine");
  await desk.mailbox("Ann").write("Hello", { subject: "First", html: "<p>Hello</p>" });
  await desk.mailbox("Clara").write("Mail 1", { subject: "Late parcel", html: "<p>Mail 1</p>" });
  for (let number = 2; number <= 26; number++)
    await desk.mailbox("Clara").write(`Mail ${number}`, { html: `<p>Mail ${number}</p>` });
  const lastArrived = async () =>
    (await cluster.api("TicketService/ListTickets")).tickets.some(({ preview }) => preview === "Mail 26");
  await expect.poll(lastArrived).toBe(true);
  const network = await watchNetwork(page);

  const listed = page.waitForResponse("**/ListView");
  expect(await network.requestsOf(() => openView(page, "Unassigned"))).toEqual(["ListView"]);
  expect((await listed).headers()["content-encoding"]).toBe("gzip");
  // The first mail also loads the page of its frame.
  const open = (subject) => Promise.all([page.waitForResponse("**/SetPresence"), openRow(page, subject)]);
  await network.requestsOf(() => open("First"));
  expect(await network.requestsOf(() => open("Late parcel"))).toEqual(["GetThread", "SetPresence"]);
  await expect(mailFrom(page, "Clara").locator("iframe")).toHaveCount(26);
  await expect(bodyOf(mailFrom(page, "Clara").last())).toHaveText("Mail 26");
  await openSection(page, "Tickets");
  await expect(page.getByRole("group", { name: "Tickets" })).toContainText("no other tickets");
  await expectAccessible(page, "inbox-long-thread");
});

test("the next ticket is loaded in advance, and the audit log says so", async ({ page, cluster }) => {
  const desk = await openDesk(page, cluster, "unassigned");
  await desk.mailbox("Ann").write("Where is my coat?", { subject: "Coat" });
  await desk.mailbox("Clara").write("Where is my parcel?", { subject: "Parcel" });
  await expect(rows(page)).toHaveCount(2);
  const opened = page.waitForResponse("**/GetThread");
  await openRow(page, "Coat");
  const { ticket } = (await (await opened).json()).next;
  async function reads() {
    const { entries } = await cluster.api("AuditService/ListAuditEntries", { principal: `user:${desk.agent}` });
    return entries
      .filter(({ target }) => target === ticket.ticketId)
      .map(({ details }) => details.flatMap(Object.values));
  }
  await expect.poll(reads).toEqual([["prefetch", "true"]]);

  const calls = await holdCalls(page, "{GetThread,GetTicket}");
  await openRow(page, "Parcel");
  await expect(mailFrom(page, "Clara")).toContainText("Where is my parcel?");
  calls.release();
  await expect.poll(reads).toContainEqual([]);
});

test("a chat that was open before is shown without waiting", async ({ page, cluster }) => {
  const desk = await openDesk(page, cluster, "mine");
  await goReady(page);
  await desk.openConversation("Hello", "Casey Customer");
  await acceptOffer(page);
  await expect(page.getByRole("button", { name: /^Assignee: Ada/ })).toBeVisible();
  await openSection(page, "Tickets");
  await desk.openConversation("Hello", "Dana Customer");
  await acceptOffer(page);
  const network = await watchNetwork(page);
  const open = (name) => rows(page).filter({ hasText: name }).getByRole("link").click();

  await network.requestsOf(() => open("Dana"));
  expect(await network.requestsOf(() => open("Casey"))).toEqual(["GetThread", "SetPresence"]);

  const calls = await holdCalls(page, "{GetThread,GetTicket,GetCustomer,ListTickets}");
  await open("Dana");
  await expect(page.getByRole("heading", { name: "Dana Customer" }).last()).toBeVisible();
  await expect(page.getByRole("button", { name: /^Assignee: Ada/ })).toBeVisible();
  await expect(page.getByRole("group", { name: "Tickets" })).toContainText("no other tickets");
  calls.release();
});

test("a chat of 20 messages needs at most 60 calls", async ({ page, cluster, ended }) => {
  const desk = await openDesk(page, cluster, "mine");
  await goReady(page);
  const network = await watchNetwork(page);
  const requests = await network.requestsOf(async () => {
    const { token } = await apiClient(cluster.url)("AuthService/CreateVisitorToken", { account: desk.account });
    const api = apiClient(cluster.url, token);
    const { conversationId } = await api("ConversationService/Open", { requestId: newId(), text: "Question 1" });
    // Each reply to a customer who is not connected also changes the ticket.
    const options = { token, signal: ended };
    await serverStream(
      cluster.url,
      "ConversationService/StreamConversation",
      { start: { conversationId } },
      options,
    ).next();
    await acceptOffer(page);
    for (let number = 1; number <= 10; number++) {
      const text = `Question ${number}`;
      if (number > 1) await api("ConversationService/Send", { requestId: newId(), conversationId, text });
      await expect(page.getByRole("log")).toContainText(text);
      await page.getByRole("textbox", { name: "Reply", exact: true }).fill(`Answer ${number}`);
      await Promise.all([page.waitForResponse("**/Reply"), page.keyboard.press("Enter")]);
    }
    await api("ConversationService/Close", { requestId: newId(), conversationId });
    await page.getByRole("button", { name: "Finish wrap-up" }).click();
  });
  // A token, the opening, the stream, nine more messages and the close.
  const customerCalls = 13;
  console.log(`The agent's page makes ${requests.length} calls: ${requests.join(", ")}.`);
  expect(requests.length + customerCalls).toBeLessThanOrEqual(60);
});

test("a kept thread is dropped when its customer is erased", async ({ page, cluster }) => {
  const desk = await openDesk(page, cluster, "unassigned");
  await desk.mailbox("Ann").write("Where is my coat?", { subject: "Coat" });
  await desk.mailbox("Erin").write("Where is my parcel?", { subject: "Parcel" });
  await openRow(page, "Parcel");
  const identity = { account: desk.mail, address: "erin@example.com" };
  const profile = () => cluster.api("CustomerService/GetCustomer", { identity });
  await expect(profile).toPass({ timeout: 20_000 });
  const { customerId } = (await profile()).customer;
  await openRow(page, "Coat");
  await cluster.api("CustomerService/EraseCustomer", { requestId: newId(), customerId, reason: "Asked for it" });
  await expect(rows(page)).toHaveCount(1, { timeout: 60_000 });

  const calls = await holdCalls(page, "{GetThread,GetTicket}");
  const asked = page.waitForRequest("**/GetThread");
  await page.goBack();
  await asked;
  expect(await page.getByText("Where is my parcel?").count()).toBe(0);
  calls.release();
});

test("changes appear at once, and a refused one is undone", async ({ page, cluster, newPerson }) => {
  const desk = await openDesk(page, cluster, "unassigned");
  await desk.mailbox("Clara").write("Where is it?", { subject: "Late parcel" });
  const id = await openRow(page, "Late parcel");
  const ben = await newPerson();
  await signIn(ben, cluster.urls.fra, desk.colleague, `/inbox/unassigned/${id}`);
  await page.getByRole("textbox", { name: "Reply", exact: true }).pressSequentially("Soon");
  await expect(thread(ben)).toContainText("Ada Lovelace is writing");
  await ben.close();

  const calls = await holdCalls(page, "UpdateTicket");
  const pick = (name) => page.getByRole("button", { name });
  await page.getByRole("combobox", { name: "Tags" }).fill("parcel");
  await page.keyboard.press("Enter");
  await pick("Assignee: Unassigned").click();
  await page.getByRole("dialog").getByRole("searchbox").fill(desk.colleague);
  await page.getByRole("dialog").getByRole("button", { name: "Assign" }).click();
  await choose(page, "Ticket status: New", "Snoozed");
  await page.getByRole("dialog").getByRole("button", { name: "Snooze" }).click();
  await thread(page).getByRole("button", { name: "Note", exact: true }).click();
  await page.getByRole("textbox", { name: /note/i }).fill("Ask the carrier");
  await page.keyboard.press("Control+Enter");
  const shown = ["Remove parcel", "Assignee: Ben Okafor", "Ticket status: Snoozed"].map(pick);
  for (const value of shown) await expect(value).toBeVisible();
  await expect(page.getByRole("log")).toContainText("Ask the carrier");

  calls.release({ code: "permission_denied", reason: "PERMISSION_DENIED", message: "not allowed" });
  await expect(page.getByText(`Your change to ${id} could not be saved, and was undone.`)).toHaveCount(3);
  await expectAccessible(page, "inbox-change-undone");
  for (const value of shown) await expect(value).toBeHidden();
  await expect(page.getByRole("textbox", { name: /note/i })).toHaveValue("Ask the carrier");
});

test("an outdated tab says so, and keeps its draft", async ({ page, cluster }) => {
  const desk = await openDesk(page, cluster, "unassigned");
  await desk.mailbox("Clara").write("Where is it?", { subject: "Late parcel" });
  await openRow(page, "Late parcel");
  const reply = page.getByRole("textbox", { name: "Reply", exact: true });
  await reply.pressSequentially("It left today");

  await page.route("**/GetConsoleInfo", async (route) => {
    const info = await (await route.fetch()).json();
    await route.fulfill({ json: { ...info, pagesVersion: "v-newer" } });
  });
  await page.route("**/app/main.js", (route) => route.fulfill({ status: 404 }));
  // An upgraded node has restarted, so the page opens another stream.
  await page.evaluate(() => {
    dispatchEvent(new Event("pagehide"));
    dispatchEvent(new Event("pageshow"));
  });
  await expect(page.getByText("Antiphon has been updated.")).toBeVisible();
  await expectAccessible(page, "inbox-outdated");
  await page.unrouteAll({ behavior: "ignoreErrors" });
  await Promise.all([page.waitForEvent("load"), page.getByRole("button", { name: "Reload" }).click()]);
  await expect(reply).toContainText("It left today");
  await expect(page.getByText("Antiphon has been updated.")).toBeHidden();
});
