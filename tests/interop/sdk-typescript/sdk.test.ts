// Tests the installed package. The tests share one cluster and run in order, and the last one kills a site.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createHmac } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { type AgentSession, AntiphonError, Client, verifyWebhook } from "@antiphon/sdk";
import { chromium } from "playwright-core";

const { URLS = "", PIDS = "", ADMIN_TOKEN, CHROMIUM, PAGE_PORT, WEBHOOK_PORT } = process.env;
const [fra, sha, iad] = URLS.split(" ").map((url, index) => ({ url, pid: Number(PIDS.split(" ")[index]) }));
const admin = new Client(fra.url, { token: ADMIN_TOKEN });
const LIMIT = { timeout: 90_000 };

/** Starts a program. `line` waits for the next line of its output that matches. */
function start(t: TestContext, file: string, env: Record<string, string> = {}) {
  const child = spawn("node", [file], { env: { ...process.env, ANTIPHON_URL: fra.url, ...env } });
  const errors = text(child.stderr);
  t.after(() => child.kill("SIGKILL"));
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  async function line(pattern: RegExp) {
    for (let next; !(next = await lines.next()).done; ) if (pattern.test(next.value)) return next.value as string;
    assert.fail(`${file} ended without printing ${pattern}\n${await errors}`);
  }
  return { child, line, errors, exitCode: once(child, "exit").then(([code]) => code) };
}

async function visitor(url: string) {
  const client = new Client(url);
  await client.signInAsVisitor({ account: "web-us" });
  return client;
}

/** Accepts offers until a conversation is assigned, and returns the open stream. */
async function acceptOne(t: TestContext, agent: AgentSession) {
  const events = agent.events(t.signal);
  for (;;) {
    const event = (await events.next()).value ?? assert.fail("the agent's stream ended");
    if (event.type === "offer") await agent.accept(event.offer);
    if (event.type === "assigned") return events;
  }
}

async function inboxKey(name: string) {
  return (await admin.call("ApiKeyService/CreateApiKey", { name, scopes: ["tickets:read", "tickets:write"] })).key;
}

async function createTicket(subject: string) {
  return (await admin.call("TicketService/CreateTicket", { account: "web-us", customer: "mo", subject })).ticket!.ticketId;
}

/** Returns each comment's text, whether it is public, and the text of its files. */
async function comments(ticketId: string) {
  const { entries } = await admin.call("TicketService/GetTicket", { ticketId });
  const found = [];
  for (const entry of entries.filter(({ kind }) => kind === "ENTRY_KIND_COMMENT")) {
    const files = entry.attachments.map(async ({ id }) => (await admin.downloadTicketFile(ticketId, entry.sequence, id)).text());
    found.push([entry.text, entry.public, await Promise.all(files)]);
  }
  return found;
}

async function chatInChromium(t: TestContext) {
  const bundle = readFileSync("node_modules/@antiphon/sdk/dist/index.js");
  const page = `<script type="importmap">{"imports": {"@antiphon/sdk": "/sdk.js"}}</script>`;
  const server = createServer(({ url }, response) => {
    response.writeHead(200, { "content-type": url === "/sdk.js" ? "text/javascript" : "text/html" }).end(url === "/sdk.js" ? bundle : page);
  }).listen(Number(PAGE_PORT), "127.0.0.1");
  t.after(() => server.close());
  const browser = await chromium.launch({ executablePath: CHROMIUM, args: ["--disable-gpu"] });
  t.after(() => browser.close());
  const tab = await browser.newPage();
  await tab.goto(`http://127.0.0.1:${PAGE_PORT}/`);
  return tab.evaluate(async (url) => {
    const client = new (await import("@antiphon/sdk")).Client(url);
    await client.signInAsVisitor({ account: "web-us" });
    const [chat, texts] = [await client.openChat({ text: "你好" }), [] as string[]];
    for await (const { text, author } of chat.messages()) {
      texts.push(text);
      if (author?.kind === "KIND_AGENT") await chat.close();
    }
    return texts;
  }, fra.url);
}

test("the inbox section of the README", LIMIT, async (t) => {
  await admin.call("UserService/AddUser", { name: "mia", role: "ROLE_SUPERVISOR", password: "plum orbit canal 73" });
  const ticketId = await createTicket("My invoice");
  // With these, the view has more than one page.
  for (let number = 0; number < 50; number++) await createTicket(`Question ${number}`);
  const readme = start(t, "readme-inbox.js", { ANTIPHON_TOKEN: await inboxKey("readme") });
  const listed = new Set<string>();
  for (let line; (line = await readme.line(/./)) !== "Read your lists again."; ) listed.add(line);
  assert.equal(listed.size, 51);

  const files = ["Total: 42 EUR"];
  assert.deepEqual(await comments(ticketId), [["Here is your invoice.", true, files], ["Sent a copy.", false, files]]);
  const { ticket } = await admin.call("TicketService/GetTicket", { ticketId });
  assert.deepEqual([ticket?.status, ticket?.assignee, ticket?.tags], ["TICKET_STATUS_RESOLVED", "mia", ["billing"]]);
  await readme.line(new RegExp(`^${await createTicket("Watched")} TICKET_STATUS_NEW$`));
});

test("a repeated reply or note is stored once", LIMIT, async () => {
  const ticketId = await createTicket("Twice");
  for (let round = 0; round < 2; round++) {
    const attachmentIds = [(await admin.uploadTicketFile(ticketId, "数据.txt", new Blob(["你好"]))).id];
    await admin.call("TicketService/ReplyToTicket", { requestId: "reply", ticketId, text: "Reply", attachmentIds });
    await admin.call("TicketService/UpdateTicket", { requestId: "note", ticketId, comment: { text: "Note", attachmentIds } });
  }
  assert.deepEqual(await comments(ticketId), [["Reply", true, ["你好"]], ["Note", false, ["你好"]]]);
});

test("an upload moves to another site, and a refused one has a reason", LIMIT, async (t) => {
  const [client, realFetch] = [new Client(fra.url, { token: ADMIN_TOKEN }), fetch];
  t.mock.method(globalThis, "fetch", async (url: string, init: RequestInit) => {
    if (url.startsWith(fra.url) && init.method === "PUT") throw new TypeError("fetch failed");
    return realFetch(url, init);
  });
  const ticketId = await createTicket("Files");
  assert.equal((await client.uploadTicketFile(ticketId, "a.txt", new Blob(["text"]))).sizeBytes, "4");
  await assert.rejects(client.uploadTicketFile(ticketId, "empty.txt", new Blob([])), { name: "AntiphonError", reason: "NOT_ALLOWED" });
});

test("the examples", LIMIT, async (t) => {
  const { secret, webhook } = await admin.call("WebhookService/AddWebhook", {
    url: `http://127.0.0.1:${WEBHOOK_PORT}/`,
    allowPrivateHost: true,
  });
  const receiver = start(t, "examples/webhook-receiver.js", { WEBHOOK_SECRET: secret, PORT: WEBHOOK_PORT! });
  await receiver.line(/listening/);
  const { key } = await admin.call("ApiKeyService/CreateApiKey", { name: "desk", scopes: ["agents:write"] });
  const agent = start(t, "examples/agent.js", { ANTIPHON_TOKEN: key });

  for (const file of ["examples/customer.js", "first-chat.js"]) {
    await t.test(`${file} gets an answer, and the webhook receiver learns of the close`, async (t) => {
      const customer = start(t, file);
      await customer.line(/^Noah Bennett: Let me look into "Where is my parcel\?"$/);
      assert.equal(await customer.exitCode, 0);
      const conversationId = (await agent.line(/^finished /)).split(" ")[1];
      await receiver.line(new RegExp(`^conversation.closed ${conversationId}$`));
    });
  }
  await t.test("a page on another origin chats in Chromium", async (t) => {
    assert.deepEqual(await chatInChromium(t), ["你好", 'Let me look into "你好"']);
    await agent.line(/^finished /);
  });
  await t.test("the webhook receiver refuses an unsigned request", async () => {
    assert.equal((await fetch(`http://127.0.0.1:${WEBHOOK_PORT}/`, { method: "POST", body: "{}" })).status, 400);
  });
  agent.child.kill("SIGINT");
  assert.deepEqual([await agent.exitCode, await agent.errors], [0, ""]);
  await admin.call("WebhookService/RemoveWebhook", { webhookId: webhook?.webhookId });
});

test("a changed, old or wrongly signed webhook is refused", async () => {
  const [secret, body] = [`whsec_${btoa("key")}`, '{"id":"evt_1"}'];
  function sign(key: string, ageSeconds = 0) {
    const timestamp = String(Math.floor(Date.now() / 1000) - ageSeconds);
    const signature = createHmac("sha256", key).update(`evt_1.${timestamp}.${body}`).digest("base64");
    return new Headers({ "webhook-id": "evt_1", "webhook-timestamp": timestamp, "webhook-signature": `v1,!! v1,${signature}` });
  }
  assert.equal((await verifyWebhook(secret, body, sign("key"))).id, "evt_1");
  await assert.rejects(verifyWebhook(secret, `${body} `, sign("key")), /signature does not match/);
  await assert.rejects(verifyWebhook(secret, body, sign("other")), /signature does not match/);
  for (const age of [400, -400]) await assert.rejects(verifyWebhook(secret, body, sign("key", age)), /timestamp/);
});

test("an error names the RPC, the reason and the cause", LIMIT, async () => {
  const missing = (await visitor(fra.url)).resumeChat("c3-999999");
  await assert.rejects(missing.send({ text: "Hello", requestId: "mine" }), {
    reason: "CONVERSATION_NOT_FOUND",
    requestId: "mine",
    message: /^ConversationService\/Send failed with CONVERSATION_NOT_FOUND: ./,
  });
  await assert.rejects(missing.messages().next(), (error) => error instanceof AntiphonError && error.reason === "CONVERSATION_NOT_FOUND");
  const unreachable = new Client(`http://127.0.0.1:${WEBHOOK_PORT}`, { retryForMs: 0 });
  await assert.rejects(unreachable.call("ClusterService/GetStatus"), { reason: "NETWORK", message: /ECONNREFUSED/ });
  await assert.rejects(admin.call("ClusterService/GetStatus", {}, { signal: AbortSignal.abort() }), { name: "AbortError" });
});

test("a client skips an unreachable first address", LIMIT, async () => {
  const client = new Client([`http://127.0.0.1:${WEBHOOK_PORT}`, sha.url], { token: ADMIN_TOKEN });
  assert.ok((await client.call("SupervisorService/ListQueues")).queues.length > 0);
});

test("the session token is sent back only with localReads", LIMIT, async (t) => {
  const realFetch = fetch;
  let hasToken = false;
  t.mock.method(globalThis, "fetch", (url: string, init: RequestInit) => {
    if (url.endsWith("/ListTickets")) hasToken = new Headers(init.headers).has("antiphon-session");
    return realFetch(url, init);
  });
  for (const localReads of [false, true]) {
    const client = new Client(fra.url, { token: ADMIN_TOKEN, localReads });
    await client.call("TicketService/ListTickets", {});
    await client.call("TicketService/ListTickets", {});
    assert.equal(hasToken, localReads);
  }
});

test("a refused token is renewed", LIMIT, async () => {
  const client = new Client(fra.url, { token: "expired", renewToken: async () => ADMIN_TOKEN! });
  assert.equal((await client.call("AuthService/GetIdentity")).principal?.role, "ROLE_ADMIN");
});

test("an agent learns of a conversation that ended while the stream was closed", LIMIT, async (t) => {
  const agent = await admin.logInAgent("priya-nair");
  const { conversationId } = await (await visitor(fra.url)).openChat({ text: "Hello" });
  await (await acceptOne(t, agent)).return();
  await agent.close(conversationId);
  await agent.finishWrapUp(conversationId);
  const removed = [];
  for await (const event of agent.events(t.signal)) {
    if (event.type === "removed") removed.push(event.conversationId);
    if (event.type === "other" && event.response.snapshotComplete) await agent.logOut();
  }
  assert.deepEqual(removed, [conversationId]);
});

test("a left message is picked, and ends with its ticket", LIMIT, async (t) => {
  const agent = await admin.logInAgent("priya-nair", { ready: false });
  const chat = await (await visitor(fra.url)).openChat({ text: "Any news?", asynchronous: true });
  const { conversationId } = chat;
  // A message can be picked once its ticket has routed it.
  while ((await admin.call("SupervisorService/GetConversation", { conversationId })).conversation?.unrouted)
    await sleep(50, undefined, { signal: t.signal });
  await agent.pick(conversationId);
  await agent.reply(conversationId, "Let me check.");
  const { ticket } = await admin.call("TicketService/GetTicket", { conversationId });
  await admin.call("TicketService/ReplyToTicket", { ticketId: ticket?.ticketId, text: "It has shipped.", status: "TICKET_STATUS_RESOLVED" });
  const texts = [];
  for await (const { text } of chat.messages(t.signal)) texts.push(text);
  assert.deepEqual(texts, ["Any news?", "Let me check.", "It has shipped."]);
  await agent.logOut();
});

test("a stream leaves a frozen site", LIMIT, async (t) => {
  const reader = new Client(sha.url, { token: ADMIN_TOKEN });
  // Test traffic has no ticket, which would offer the unanswered chat to the next test's agent.
  const chat = await reader.openChat({ account: "web-us", customer: "frozen", text: "before", synthetic: true });
  const messages = chat.messages(t.signal);
  assert.equal((await messages.next()).value?.text, "before");
  // Timeouts must survive garbage collection.
  const collector = setInterval(() => gc!(), 500);
  process.kill(sha.pid, "SIGSTOP");
  t.after(() => (clearInterval(collector), process.kill(sha.pid, "SIGCONT")));
  const writer = new Client(iad.url, { token: reader.token }).resumeChat(chat.conversationId);
  await writer.send("after");
  assert.equal((await messages.next()).value?.text, "after");
  await writer.close();
  assert.ok((await messages.next()).done);
});

/** Starts the inbox example at `iad`. The result checks that it still answers, and that it has answered each ticket once. */
async function startInboxExample(t: TestContext) {
  const ticketIds = [await createTicket("Price list, before the start")];
  const inbox = start(t, "examples/inbox.js", { ANTIPHON_URL: iad.url, ANTIPHON_TOKEN: await inboxKey("example") });
  const expectAnswer = async () => assert.equal(await inbox.line(/^answered /), `answered ${ticketIds.at(-1)}`);
  await expectAnswer();
  ticketIds.push(await createTicket("Price list, from the stream"));
  await expectAnswer();
  return async () => {
    ticketIds.push(await createTicket("Price list, during the failover"));
    await expectAnswer();
    for (const id of ticketIds) assert.deepEqual(await comments(id), [["Here is our price list.", true, ["Extra bag: 30 EUR"]]]);
  };
}

test("a chat and the inbox survive kill -9 of their site, and no message is lost or duplicated", LIMIT, async (t) => {
  const checkInbox = await startInboxExample(t);
  // `iad` leads the cell of the account and the agent, and is the only address that either client is given.
  const [customer, staff] = [await visitor(iad.url), new Client(iad.url, { token: ADMIN_TOKEN })];
  const agent = await staff.logInAgent("ava-thompson");
  const chat = await customer.openChat({ text: "Hello" });
  const events = await acceptOne(t, agent);

  // The site dies when it has stored the tenth message of each side, and neither side receives that response.
  const realFetch = fetch;
  let [withheld, onKilled] = [0, () => {}];
  const killed = new Promise<void>((resolve) => (onKilled = resolve));
  t.mock.method(globalThis, "fetch", async (url: string, init: RequestInit) => {
    const response = await realFetch(url, init);
    if (!url.startsWith(iad.url) || !/"(customer|agent) 10"/.test(String(init.body)) || !response.ok) return response;
    if (++withheld === 2) process.kill(iad.pid, "SIGKILL") && onKilled();
    await killed;
    throw new TypeError("fetch failed");
  });

  const numbered = (side: string) => Array.from({ length: 20 }, (_, index) => `${side} ${index + 1}`);
  const [customerSaw, agentSaw, assignedAgain]: string[][] = [[], [], []];
  await Promise.all([
    killed.then(checkInbox),
    ...numbered("customer").map((text) => chat.send(text)),
    ...numbered("agent").map((text) => agent.reply(chat.conversationId, text)),
    (async () => {
      for await (const { text } of chat.messages(t.signal)) customerSaw.push(text);
    })(),
    (async () => {
      for await (const event of events) {
        if (event.type === "assigned") assignedAgain.push(event.conversation.conversationId);
        if (event.type === "message") agentSaw.push(event.message.text);
        if (agentSaw.includes("customer 20") && agentSaw.includes("agent 20")) break;
      }
      await agent.close(chat.conversationId);
    })(),
  ]);

  assert.equal(withheld, 2);
  assert.notEqual(customer.url, iad.url);
  const { items } = await admin.call("SupervisorService/GetTranscript", { conversationId: chat.conversationId });
  const stored = items.flatMap(({ message }) => message?.text ?? []);
  for (const side of ["customer", "agent"]) assert.deepEqual(stored.filter((text) => text.startsWith(side)), numbered(side));
  assert.deepEqual({ customerSaw, agentSaw, assignedAgain }, { customerSaw: stored, agentSaw: stored, assignedAgain: [] });
});
