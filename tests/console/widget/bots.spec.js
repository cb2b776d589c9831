// Bots in the widget, on the desk and in the settings.

import { once } from "node:events";
import { createServer } from "node:http";
import { text as readText } from "node:stream/consumers";

import { extendRoutingConfig } from "../support/cluster.js";
import { acceptOffer, goReady, message, reply } from "../support/desk.js";
import { HOSTILE, createTeam, expect, expectAccessible, newId, signIn, test } from "../support/fixtures.js";
import { thread } from "../support/inbox.js";
import { identitySigner, openWidget, send, transcript } from "../support/widget.js";

const button = (scope, name) => scope.getByRole("button", { name, exact: true });
const input = (scope, label) => scope.getByLabel(label, { exact: true });
const group = (scope, name) => scope.getByRole("group", { name, exact: true });

/** Serves the company's system until `page` closes. `respond` returns a status and a JSON body. */
async function startCompany(page, respond) {
  const calls = [];
  const server = createServer(async (request, response) => {
    const { method, url, headers } = request;
    const call = { method, url, headers, body: JSON.parse((await readText(request)) || "null") };
    calls.push(call);
    const [status, body] = respond(call);
    response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(body));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  page.once("close", () => server.close().closeAllConnections());
  return { origin: `http://127.0.0.1:${server.address().port}`, calls };
}

/** Answers as an MCP server with two tools. */
function mcpResponse({ body }) {
  if (!body) return [405];
  if (body.id === undefined) return [202];
  const tool = (name, title) => ({ name, title, description: HOSTILE, inputSchema: { type: "object" } });
  const result = {
    initialize: {
      protocolVersion: "2025-11-25",
      capabilities: { tools: {} },
      serverInfo: { name: "shop", version: "1" },
    },
    "tools/list": { tools: [tool("find", "Find a booking"), tool("refund", "Refund a booking")] },
  }[body.method];
  const error = { code: -32601, message: "Method not found" };
  return [200, { jsonrpc: "2.0", id: body.id, ...(result ? { result } : { error }) }];
}

/** Sends a message in the test panel, and returns the panel's result. */
async function testBot(page, text) {
  const panel = page.getByRole("region", { name: "Test the bot" });
  await input(panel, "Customer's message").fill(text);
  await button(panel, "Show the reply").click();
  return panel.getByRole("status");
}

/** Waits until the widget's node knows the account's bot. */
async function botIsAvailable({ api }, account) {
  await expect.poll(async () => (await api("WidgetService/GetWidget", { account })).botAvailable).toBe(true);
}

test("a bot answers from an article, collects a field and hands off to an agent", async ({
  page,
  newPerson,
  cluster,
  team,
}) => {
  const content = {
    title: "Travel with pets",
    body: "Small dogs and cats fly in the cabin.",
    questions: ["Can I bring my dog?"],
  };
  await cluster.api("KnowledgeService/SaveArticle", {
    requestId: newId(),
    slug: "pets",
    language: "en",
    content,
    action: "ARTICLE_ACTION_PUBLISH",
  });

  await test.step("an admin sets up the bot", async () => {
    await signIn(page, cluster.url, "admin", "/settings/channels");
    await page.getByRole("link", { name: team.accountName }).click();
    await page.getByRole("link", { name: "Bot", exact: true }).click();
    await page.getByLabel("Enable the bot").check();
    await button(page, "Add field").click();
    await input(group(page, "Field 1"), "Name").fill("Booking");
    await input(group(page, "Field 1"), "Question in English").fill("What is your booking reference?");
    await page.getByLabel("Suggested questions").first().fill(`Can I bring my dog?\n${HOSTILE}`);
    await button(page, "Save").click();
    await expect(page.getByText("No unsaved changes")).toBeVisible();
    await page.getByLabel("Enable the bot").scrollIntoViewIfNeeded();
    await expectAccessible(page, "settings-bot");
    await botIsAvailable(cluster, team.account);
  });

  const shop = await newPerson();
  const widget = await openWidget(shop, cluster, team.account, { name: "Alex Rivera" });
  await test.step("the bot offers choices and answers", async () => {
    await send(widget, "Hello");
    await expect(widget.getByRole("group", { name: "Suggested replies" })).toContainText("<img src=x");
    await expect(transcript(widget).getByText("Bot", { exact: true })).toBeVisible();
    await expect(transcript(widget)).not.toContainText("[0]");
    await button(widget, "Can I bring my dog?").click();
    await expect(transcript(widget)).toContainText("Small dogs and cats fly in the cabin.");
    await expect(transcript(widget).getByRole("link")).toHaveAttribute("href", /\/help\//);
    await expect(button(widget, "Yes, thank you")).toBeVisible();
    await expectAccessible(shop, "widget-bot");
  });

  await test.step("the agent gets the transcript and the note", async () => {
    await button(widget, "Talk to a person").click();
    await expect(transcript(widget)).toContainText("What is your booking reference?");
    await send(widget, `${HOSTILE}?`);
    await expect(transcript(widget)).toContainText("I will pass your question on");
    await send(widget, "MT-4711");
    await expect(widget.getByText("Your place in line")).toBeVisible();
    await expect(button(widget, "Talk to a person")).toHaveCount(0);
    const desk = await newPerson();
    await signIn(desk, cluster.url, team.agent, "/inbox");
    await goReady(desk);
    await acceptOffer(desk);
    await expect(message(desk, "Small dogs and cats")).toContainText("Bot");
    await expect(message(desk, "Bot handoff")).toContainText(/Can I bring my dog\?.*Travel with pets.*MT-4711/s);
    await expect(message(desk, "Bot handoff")).toContainText("Customer asked: <img src=x");
    await expectAccessible(desk, "desk-bot-handoff");
    await reply(desk, "Your dog is welcome.");
    await expect(transcript(widget)).toContainText("Your dog is welcome.");
  });
});

test("outside opening hours, the bot takes a ticket, and a supervisor can queue its conversation", async ({
  page,
  newPerson,
  cluster,
}) => {
  const [hours, day] = [
    `hours-${newId().slice(0, 6)}`,
    new Date(Date.now() + 3 * 86_400_000).toISOString().slice(0, 10),
  ];
  await extendRoutingConfig(cluster.api, `[hours.${hours}]\ntime_zone = "UTC"\nopen = ["${day} 01:30-05:00"]`);
  const team = await createTeam(cluster, { queueOptions: `hours = "${hours}"` });
  await cluster.api("BotService/SetBot", {
    requestId: newId(),
    account: team.account,
    bot: { enabled: true, ticketWhenClosed: true },
  });
  await botIsAvailable(cluster, team.account);

  const shop = await newPerson();
  const widget = await openWidget(shop, cluster, team.account, { language: "de" });
  await expect(widget.getByText("Unser Bot antwortet sofort")).toBeVisible();
  await expectAccessible(shop, "widget-bot-closed");
  await send(widget, "Hallo");
  await expect(transcript(widget)).toContainText("Unser Team ist gerade nicht erreichbar.");
  await button(widget, "Mit einem Menschen sprechen").click();
  await expect(transcript(widget)).toContainText("Worum geht es?");
  await send(widget, "Mein Koffer fehlt.");
  await expect(transcript(widget)).toContainText(/das Ticket \S+ angelegt/);
  const [ticketId] = (await transcript(widget).innerText()).match(/T\d+-\d+/);
  const { ticket, entries } = await cluster.api("TicketService/GetTicket", { ticketId });
  expect(ticket).toMatchObject({ account: team.account, source: "TICKET_SOURCE_BOT", resolvedWallMs: "0" });
  expect(entries.map(({ text }) => text)).toContain("Mein Koffer fehlt.");

  const { conversationId } = await team.openConversation();
  await signIn(page, cluster.url, team.supervisor, `/inbox/live/${conversationId}?tab=active`);
  await expect(page.getByText("With the bot")).toHaveCount(2);
  await expectAccessible(page, "watched-bot");
  await button(page, "Move to queue").click();
  await button(page.getByRole("dialog"), "Move to queue").click();
  await expect(message(page, "Bot handoff: by a supervisor")).toBeVisible();
  const state = async () =>
    (await cluster.api("SupervisorService/GetConversation", { conversationId })).conversation.state;
  await expect.poll(state).toBe("CONVERSATION_STATE_QUEUED");
});

test("the test panel shows what the bot would reply and why, and lists no unanswered question", async ({
  page,
  cluster,
  team,
}) => {
  const question = "Can I bring my surfboard?";
  await cluster.api("KnowledgeService/SaveArticle", {
    requestId: newId(),
    slug: `surfboards-${newId().slice(0, 6)}`,
    language: "en",
    content: { title: "Sports equipment", body: "A surfboard flies in the hold.", questions: [question] },
    action: "ARTICLE_ACTION_PUBLISH",
  });
  const outcome = async () =>
    (await cluster.api("BotService/TestBot", { account: team.account, text: question })).outcome;
  await expect.poll(outcome).toBe("TEST_OUTCOME_ANSWER");
  await signIn(page, cluster.url, "admin", `/settings/channels/${team.account}/bot`);

  const result = await testBot(page, question);
  await expect(result).toContainText("A surfboard flies in the hold.");
  await expect(result).not.toContainText("[0]");
  await expect(result.getByRole("list", { name: "Closest articles" })).toContainText(/Sports equipment\s*\d+%/);
  await expect(result).toContainText("From 75%");
  await expectAccessible(page, "settings-bot-test");

  await expect(await testBot(page, "I want to talk to a person")).toContainText(/Hands off.*A request for a person/s);
  await expect(await testBot(page, "Zyxqwv plorbnik?")).toContainText(/in other words.*A question or a request/s);
  expect(JSON.stringify(await cluster.api("KnowledgeService/ListFailedSearches", {}))).not.toMatch(/zyxqwv/i);
});

test("an admin builds a procedure from an example, and a verified customer confirms it with a button", async ({
  page,
  newPerson,
  cluster,
  team,
}) => {
  const company = await startCompany(page, () => [200, {}]);
  const title = `Cancel an order at ${team.accountName}`;
  const request = "Cancel my order A12345";
  await cluster.api("BotService/SetBot", { requestId: newId(), account: team.account, bot: { enabled: true } });

  await test.step("the example needs only an address and a key", async () => {
    await signIn(page, cluster.url, "admin", "/settings/ai/procedures");
    const examples = page.getByRole("list", { name: "Start from an example" }).getByRole("link");
    await expect(examples).toContainText(["Track a parcel", "Change the delivery address", "Cancel an order"]);
    await expectAccessible(page, "settings-procedures");
    await examples.last().click();
    await expect(input(group(page, "Field 1"), "Name")).toHaveValue("Order number");
    await input(page, "Title in English").fill(title);
    await input(page, "URL").fill(`${company.origin}/customers/{customer.id}/orders/{order_number}/cancel`);
    await input(page, "Allow a private host").check();
    await input(page, team.accountName).check();
    await button(page, "Save").click();
    await expect(page.getByRole("alert").filter({ hasText: "API key" })).toBeVisible();
    await input(page, "API key").fill("shop-key");
    await expectAccessible(page, "settings-procedure");
    await button(page, "Save").click();
    await expect(page.getByRole("row", { name: title })).toContainText("Changes something");
  });

  await test.step("a test applies the rules, and calls nothing", async () => {
    await page.goto(`${cluster.url}/settings/channels/${team.account}/bot`);
    await expect(await testBot(page, request)).toContainText("the customer is not verified");
    await input(page, "As a verified customer").check();
    const result = await testBot(page, request);
    await expect(result).toContainText("Order number: A12345");
    await expect(result.getByRole("list", { name: "Procedures" })).toContainText(title);
    expect(company.calls).toEqual([]);
  });

  await test.step("the widget shows the confirmation's choices as buttons", async () => {
    const jwt = await identitySigner(cluster, team.account);
    await botIsAvailable(cluster, team.account);
    const shop = await newPerson();
    const widget = await openWidget(shop, cluster, team.account, { identity: jwt("Jo") });
    await send(widget, request);
    const choices = widget.getByRole("group", { name: "Suggested replies" }).getByRole("button");
    await expect(choices).toHaveText(["Yes, confirm", "No, go back", "Change: Order number"]);
    await expect(transcript(widget)).toContainText("Order number: A12345");
    await expect(transcript(widget)).not.toContainText("[1]");
    await expectAccessible(shop, "widget-bot-confirmation");
    expect(company.calls).toEqual([]);
    await choices.first().click();
    await expect(transcript(widget)).toContainText("Order A12345 is canceled.");
    expect(company.calls).toMatchObject([{ method: "POST", headers: { authorization: "Bearer shop-key" } }]);
  });
});

test("an agent reviews and runs a procedure, which shows in the timeline and the audit log", async ({
  page,
  newPerson,
  cluster,
  team,
}) => {
  const company = await startCompany(page, ({ body }) =>
    body.order === "B22222" ? [200, { amount: "12 EUR" }] : [404, {}],
  );
  const name = `refund_${newId().slice(0, 6)}`;
  const title = `Refund at ${team.accountName}`;
  const secret = { name, value: "shop-key", purpose: "SECRET_PURPOSE_BOT", endpointUrl: company.origin };
  await cluster.api("SecretService/SetSecret", { requestId: newId(), ...secret });
  const procedure = {
    name,
    titles: { en: title },
    enabled: true,
    accounts: [team.account],
    fields: [
      { name: "order", label: "Order number", format: "FIELD_FORMAT_REFERENCE", questions: { en: "Which one?" } },
    ],
    method: "HTTP_METHOD_POST",
    url: `${company.origin}/refunds`,
    secretName: name,
    allowPrivateHost: true,
    replies: { en: "You get {response.amount} back." },
    vouchedBy: "STAFF_GROUP_AGENTS",
    dailyLimit: 2,
  };
  await cluster.api("ProcedureService/SetProcedure", { requestId: newId(), procedure });
  await signIn(page, cluster.url, team.agent, "/inbox");
  await goReady(page);
  await team.openConversation("I want my money back");
  await acceptOffer(page);

  const dialog = page.getByRole("dialog");
  async function start() {
    await button(thread(page).locator(".bar"), "More actions").click();
    await page.getByRole("menuitem", { name: "Run a procedure" }).click();
    await dialog.getByRole("button", { name: title }).click();
  }
  async function review(order) {
    await input(dialog, "Order number").fill(order);
    await button(dialog, "Review").click();
    await expect(dialog.getByRole("definition")).toHaveText(order);
  }
  async function run() {
    await input(dialog, "I have checked who this customer is").check();
    await button(dialog, "Run").click();
  }

  await start();
  await review("A11111");
  await button(dialog, "Change the values").click();
  await review("B22222");
  await expectAccessible(page, "inbox-procedure-review");
  expect(company.calls).toEqual([]);
  await run();
  await expect(group(dialog, "Suggested reply")).toContainText("You get 12 EUR back.");
  await expectAccessible(page, "inbox-procedure-result");
  await button(dialog, "Close").click();
  await expect(message(page, title)).toContainText(/It succeeded.*Order number: B22222/s);
  expect(company.calls).toMatchObject([{ body: { order: "B22222" } }]);

  await start();
  await review("C33333");
  await run();
  await expect(dialog.getByRole("alert")).toContainText("It failed, and nothing was changed.");
  await button(dialog, "Close").click();
  await expect(message(page, "C33333")).toContainText("It failed");

  await start();
  await review("D44444");
  await run();
  await expect(dialog.getByRole("alert")).toContainText("your daily limit");
  await button(dialog, "Cancel").click();

  const filter = { action: "RunProcedure", principal: `user:${team.agent}` };
  await expect.poll(async () => (await cluster.api("AuditService/ListAuditEntries", filter)).entries).toHaveLength(2);
  const admin = await newPerson();
  await signIn(admin, cluster.url, "admin", `/settings/audit?action=RunProcedure&principal=${team.agent}`);
  const entries = admin.getByRole("row").filter({ hasText: title });
  await expect(entries).toHaveText([/Run a procedure.*Failed/, /Succeeded.*Identity checked by staff/]);
  await expect(admin.getByRole("table")).not.toContainText("B22222");

  await test.step("the admin takes vouching away from agents", async () => {
    await admin.goto(`${cluster.url}/settings/ai/procedures/${name}`);
    await expect(input(admin, "Runs per person in a day")).toHaveValue("2");
    await input(admin, "Staff who may vouch for a customer").selectOption("Supervisors and admins");
    await button(admin, "Save").click();
    await expect(admin.getByText("No unsaved changes")).toBeVisible();
    await input(admin, "Runs per person in a day").focus();
    await expectAccessible(admin, "settings-procedure-staff");
    await button(thread(page).locator(".bar"), "More actions").click();
    await page.getByRole("menuitem", { name: "Run a procedure" }).click();
    await expect(dialog.getByRole("button", { name: title })).toBeDisabled();
    await expectAccessible(page, "inbox-procedure-barred");
  });
});

test("an admin connects an MCP server, and allows one of its tools", async ({ page, cluster, team }) => {
  const company = await startCompany(page, mcpResponse);
  const url = `${company.origin}/mcp`;
  await signIn(page, cluster.url, "admin", `/settings/channels/${team.account}/bot`);
  await input(page, "Kind").selectOption("BOT_KIND_LLM");
  await button(page, "Add MCP server").click();
  const dialog = page.getByRole("dialog");
  await input(dialog, "URL").fill(url);
  await input(dialog, "API key").fill("mcp-key");
  await button(dialog, "Connect").click();
  await expect(dialog.getByRole("alert")).toContainText("private");
  await input(dialog, "Allow a private host").check();
  await button(dialog, "Connect").click();

  await input(dialog, "Find a booking").check();
  await input(group(dialog, "find"), "What it does").selectOption("Only reads, for verified customers");
  await expectAccessible(page, "settings-bot-tools");
  await button(dialog, "Done").click();
  await expect(group(page, url)).toContainText("Find a booking");
  await button(page, "Save").click();
  await expect(page.getByText("No unsaved changes")).toBeVisible();

  const { bot } = (await cluster.api("BotService/ListBots", {})).bots.find(({ account }) => account === team.account);
  const tools = [{ name: "find", label: "Find a booking", readOnly: true, allowUnverified: false }];
  expect(bot.mcpServers).toMatchObject([{ url, tools }]);
  expect(company.calls[0].headers.authorization).toBe("Bearer mcp-key");
});
