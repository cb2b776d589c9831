// The customer widget on a company's page. The agent's side is played through the API.

import { gzipSync } from "node:zlib";

import { accentTokens } from "../../../crates/apps/console/ui/widget/color.js";
import { extendRoutingConfig } from "../support/cluster.js";
import { withoutComments } from "../support/comments.js";
import { HOSTILE, createTeam, expect, expectAccessible, newId, test } from "../support/fixtures.js";
import {
  history,
  identitySigner,
  logInAgent,
  openWidget,
  publishHostPage,
  send,
  transcript,
  widgetOf,
} from "../support/widget.js";

const texts = (widget) => transcript(widget).locator(".message-text");
const button = (widget, name) => widget.getByRole("button", { name, exact: true });

test("a customer waits, chats in two tabs, ends the chat and rates it", async ({ page, context, cluster }) => {
  const team = await createTeam(cluster, { queueOptions: 'texts = { no_agents = "We will be with you soon." }' });
  await team.openConversation("I was here first");
  const appearance = { color: "#0b6358", askName: true, askEmail: true, texts: { en: { title: "Larkway Travel" } } };
  const widget = await openWidget(page, cluster, team.account, { appearance, name: "Alex" });

  await test.step("the form asks only for what is missing", async () => {
    await expect(widget.getByText("Hello, Alex.")).toBeVisible();
    await expect(widget.getByText("Leave us a message")).toBeVisible();
    await expect(widget.getByLabel("Your name")).toHaveCount(0);
    await expect(widget.getByLabel("Email address")).toBeFocused();
    await expectAccessible(page, "widget-home");
    await page.keyboard.type("alex@example.com\n");
    await expect(widget.getByRole("textbox", { name: "Message" })).toBeFocused();
  });

  await test.step("Enter does not send during composition", async () => {
    const composer = widget.getByRole("textbox", { name: "Message" });
    await composer.fill("ni hao");
    await composer.dispatchEvent("keydown", { key: "Enter", isComposing: true });
    await page.reload();
    await button(widget, "Start a conversation").click();
    await expect(composer).toHaveValue("ni hao");
    await expect(texts(widget)).toHaveCount(0);
  });

  await test.step("the customer sees their place", async () => {
    await send(widget, "Can I move my Friday flight to Saturday?");
    await expect(texts(widget)).toHaveText(["Can I move my Friday flight to Saturday?", "We will be with you soon."]);
    await expect(widget.getByText("Delivered")).toBeVisible();
    await expect(widget.getByRole("status")).toHaveText("You are number 2 in line.");
    const [first] = (
      await cluster.api("SupervisorService/ListConversations", { queue: team.queue })
    ).conversations.filter((conversation) => conversation.customerDisplayName !== "Alex");
    await cluster.api("SupervisorService/EndConversation", {
      conversationId: first.conversationId,
      requestId: newId(),
      reason: "Test",
    });
    await expect(widget.getByRole("definition").first()).toHaveText("1");
    expect(await widget.getByRole("status").textContent(), "announced at most every 15 s").toBe(
      "You are number 2 in line.",
    );
    await expectAccessible(page, "widget-waiting");
  });

  const agent = await logInAgent(cluster, team, page);
  const conversationId = await agent.accept();
  await test.step("the agent joins, reads and types", async () => {
    await expect(widget.getByRole("heading", { name: "Ada Lovelace" })).toBeVisible();
    const { details } = await cluster.api("WidgetService/GetVisitorDetails", { conversationId });
    expect(details).toEqual({ email: "alex@example.com", timeZone: "Europe/Berlin", pageUrl: page.url() });
    await agent.indicate({ typing: true, readSequence: 1 });
    await expect(widget.getByText("Ada Lovelace is typing")).toBeAttached();
    await expect(widget.getByText("Read", { exact: true })).toBeVisible();
  });

  await test.step("the launcher counts unread messages", async () => {
    await page.keyboard.press("Escape");
    await expect(button(widget, "Open chat")).toBeFocused();
    await agent.reply("Done, Alex. See https://example.com/trips/42.");
    await cluster.api("SupervisorService/Barge", {
      conversationId,
      requestId: newId(),
      text: "There is no change fee.",
    });
    await expect(button(widget, "Open chat, 2 unread messages")).toBeVisible();
    await expect.poll(async () => (await page.locator("iframe").boundingBox()).width).toBeLessThan(100);
    await expectAccessible(page, "widget-launcher");
  });

  const tab = await context.newPage();
  const other = widgetOf(tab);
  await test.step("a second tab shows the same conversation", async () => {
    await tab.goto(page.url());
    await button(other, "Open chat, 2 unread messages").click();
    await expect(other.getByRole("link")).toHaveAttribute("href", "https://example.com/trips/42");
    await expect(transcript(other).getByText("Supervisor")).toBeVisible();
    await expect(button(widget, "Open chat")).toBeVisible();
    await send(other, "That was **quick**. Thank you!");
    await page.evaluate(() => window.Antiphon.open());
    await expect(texts(widget).last()).toHaveText("That was quick. Thank you!");
    await expect(texts(widget).last().locator("b")).toHaveText("quick");
    await expect(widget.getByText("is typing")).toHaveCount(0);
  });

  await test.step("the customer ends the chat and rates it once", async () => {
    await button(widget, "End chat").click();
    await expectAccessible(page, "widget-confirm");
    await button(widget, "Yes, end it").click();
    await expect(other.getByRole("radiogroup")).toBeVisible();
    await widget.getByRole("radio", { name: "Great" }).check();
    await widget.getByLabel("Comment (optional)").fill("Fast and kind");
    await expectAccessible(page, "widget-rating");
    await button(widget, "Send rating").click();
    await expect(other.getByText("Thank you for your feedback.")).toBeVisible();
    const { conversation } = await cluster.api("ConversationService/GetTranscript", { conversationId });
    expect(conversation).toMatchObject({ score: 5, ratingComment: "Fast and kind" });
    await page.reload();
    await expect(texts(widget)).toHaveCount(5);
    await expect(widget.getByRole("radiogroup")).toHaveCount(0);
    await agent.finishWrapUp();
  });

  await test.step("a new chat starts in both tabs", async () => {
    await button(widget, "Start a new chat").click();
    await send(widget, "One more thing");
    await expect(texts(other).first()).toHaveText("One more thing");
  });

  await test.step("the earlier chat stays in the history", async () => {
    await button(widget, "Back").click();
    await expect(history(widget)).toHaveText([/One more thing/, /Can I move my Friday flight.*Resolved/s]);
    await expectAccessible(page, "widget-history");
    await history(widget).last().click();
    await expect(transcript(widget)).toContainText("There is no change fee.");
    await button(widget, "Back").click();
    await button(widget, "Continue the conversation").click();
    await expect(texts(widget).first()).toHaveText("One more thing");
  });
});

test("messages survive lost answers, a dead site and a reload, in order and once", async ({ page, cluster, team }) => {
  const widget = await openWidget(page, cluster, team.account);
  // The server stores the first attempt, but its answer is lost.
  await page.route("**/*.ConversationService/Open", (route) => route.fetch().then(() => route.abort()), { times: 1 });
  await send(widget, "one");
  await expect(widget.getByText("Your place in line")).toBeVisible();

  await test.step("with no site in reach", async () => {
    await page.route("**/*.ConversationService/*", (route) => route.abort());
    await page.reload();
    await expect(widget.getByText("Reconnecting…")).toBeVisible();
    await send(widget, "two");
    await send(widget, "three");
    await expect(widget.getByText("Sending", { exact: true })).toHaveCount(2);
    await expectAccessible(page, "widget-reconnecting");
    await page.reload();
    await expect(texts(widget)).toHaveText(["two", "three"]);
    await page.route(`${cluster.urls.fra}/**`, (route) => route.abort());
    await page.unroute("**/*.ConversationService/*");
    await expect(texts(widget)).toHaveText(["one", "two", "three"]);
    await expect(widget.getByText("Reconnecting…")).toBeHidden();
    await expect(widget.getByText("Sending", { exact: true })).toHaveCount(0);
  });

  await test.step("a failed message is retried with its request ID", async () => {
    const ids = [];
    page.on(
      "request",
      (request) =>
        request.url().endsWith("/Send") && request.method() === "POST" && ids.push(request.postDataJSON().requestId),
    );
    const fault = {
      status: 500,
      json: { code: "internal", reason: "INTERNAL" },
      headers: { "access-control-allow-origin": "*" },
    };
    await page.route("**/*.ConversationService/Send", (route) => route.fulfill(fault));
    await send(widget, "four");
    await expect(widget.getByText("Not sent", { exact: true })).toBeVisible();
    await expectAccessible(page, "widget-failed");
    await page.unroute("**/*.ConversationService/Send");
    await button(widget, "Try again").click();
    await expect(widget.getByRole("alert")).toHaveCount(0);
    await expect(widget.getByText("Sending", { exact: true })).toHaveCount(0);
    expect(ids.length).toBeGreaterThan(1);
    expect(new Set(ids).size).toBe(1);
  });

  const { conversations } = await cluster.api("SupervisorService/ListConversations", { queue: team.queue });
  expect(conversations).toHaveLength(1);
  const { items } = await cluster.api("ConversationService/GetTranscript", {
    conversationId: conversations[0].conversationId,
  });
  expect(items.flatMap((item) => item.message?.text ?? [])).toEqual(["one", "two", "three", "four"]);
});

test("hostile text is harmless on a phone and in a web view", async ({ page, cluster, team }) => {
  await page.setViewportSize({ width: 375, height: 667 });
  const appearance = { color: "#ffe600", texts: { en: { title: HOSTILE, greeting: "W".repeat(500) } } };
  const widget = await openWidget(page, cluster, team.account, { appearance, name: HOSTILE.repeat(3), language: "de" });
  await expect.poll(() => page.locator("iframe").boundingBox()).toEqual({ x: 0, y: 0, width: 375, height: 667 });
  await expectAccessible(page, "widget-phone-home");
  for (const text of ["x".repeat(60_000), "你好，我想改签。", HOSTILE]) await send(widget, text);
  await expect(widget.getByText("Zugestellt")).toHaveCount(1);
  await expect(widget.getByText("Wird gesendet")).toHaveCount(0);
  await expect(texts(widget).last()).toHaveText(HOSTILE.replace("\u202E", ""));
  await expect(texts(widget).last()).toBeInViewport();
  await expect(texts(widget).nth(1)).toHaveAttribute("lang", "zh");
  await expect(widget.locator("a, img")).toHaveCount(0);
  expect(await widget.locator(".thread").evaluate((thread) => thread.scrollWidth)).toBeLessThanOrEqual(375);
  await expectAccessible(page, "widget-phone-chat");
  const logHeight = () => widget.getByRole("log").evaluate((log) => log.offsetHeight);
  expect(await logHeight()).toBeLessThan(667);
  await button(widget, "Alles anzeigen").click();
  await expect.poll(logHeight).toBeGreaterThan(10_000);
  await button(widget, "Weniger anzeigen").click();

  await send(widget, "y".repeat(70_000));
  await expect(widget.getByRole("alert")).toContainText("zu lang");
  await expect(widget.getByRole("textbox")).toHaveValue("y".repeat(70_000));
  await widget.getByRole("textbox").clear();
  await expect(widget.getByRole("alert")).toHaveCount(0);
  await button(widget, "Minimieren").click();
  await expect(button(widget, "Chat öffnen")).toBeFocused();

  await page.goto(`${cluster.url}/widget?account=${team.account}&language=zh-TW`);
  await expect(page.getByRole("textbox", { name: "訊息" })).toBeVisible();
  await expect(texts(page)).toHaveCount(3);
  await expect(page.getByRole("button", { name: /最小化|對話視窗/ })).toHaveCount(0);
  await expectAccessible(page, "widget-web-view");
});

test("a customer never sees the previous person's conversation", async ({ page, cluster, team }) => {
  const jwt = await identitySigner(cluster, team.account);
  const identify = (identity) =>
    page.locator("script").evaluate((script, value) => (script.dataset.identity = value), identity);
  const urls = [];
  page.on("request", (request) => urls.push(request.url()));

  const identity = jwt("Jo");
  const widget = await openWidget(page, cluster, team.account, { identity, appearance: { askName: true } });
  await send(widget, "Jo's secret");
  await expect(widget.getByText("Your place in line")).toBeVisible();
  await widget.getByRole("textbox").fill("Jo's draft");
  for (const frame of page.frames()) {
    const stored = await frame.evaluate(() => JSON.stringify([localStorage, sessionStorage]));
    expect(stored).not.toContain(identity.split(".")[2]);
  }
  expect(await page.context().cookies()).toEqual([]);

  await identify(jwt("Kim"));
  await expect(widget.getByText("Hello, Kim.")).toBeVisible();
  await button(widget, "Start a conversation").click();
  await expect(widget.getByRole("textbox")).toHaveValue("");
  // After the retirement of a cluster key, the widget gets a new token with the same JWT.
  const retired = { status: 401, json: { code: "unauthenticated", reason: "UNAUTHENTICATED" } };
  await page.route("**/*.ConversationService/Open", (route) => route.fulfill(retired), { times: 1 });
  await send(widget, "Kim's question");
  await expect(widget.getByText("Your place in line")).toBeVisible();
  await expect(texts(widget)).toHaveText(["Kim's question"]);

  await identify(jwt("Jo", "a forged key"));
  await expect(widget.getByRole("alert")).toContainText("We cannot confirm your sign-in");
  await expect(transcript(widget)).toHaveCount(0);
  await identify("");
  await expect(widget.getByLabel("Your name")).toBeVisible();
  await identify(jwt("Jo"));
  await expect(texts(widget)).toHaveText(["Jo's secret"]);
  expect(urls.filter((url) => url.includes(identity.split(".")[2]))).toEqual([]);
});

test("on another domain, a visitor keeps their history and renews their token", async ({
  playwright,
  launchOptions,
  cluster,
  team,
}) => {
  // Playwright turns storage partitioning off, which leaves a cross-site frame without storage. This replaces its list.
  const browser = await playwright.chromium.launch({
    ...launchOptions,
    args: [...launchOptions.args, "--disable-features=Translate"],
  });
  const page = await browser.newPage();
  const widget = await openWidget(page, cluster, team.account, { hostname: "localhost" });
  await send(widget, "Before");
  await expect(widget.getByText("Your place in line")).toBeVisible();
  await widget.locator("body").evaluate((_, key) => {
    const stored = JSON.parse(localStorage.getItem(key));
    localStorage.setItem(key, JSON.stringify({ ...stored, renewMs: stored.renewMs - 2 * 3_600_000 }));
  }, `antiphon.widget.${team.account}.anonymous.token`);
  const renewal = page.waitForRequest(
    (request) => request.url().endsWith("/CreateVisitorToken") && request.method() === "POST",
  );
  await page.reload();
  expect((await renewal).postDataJSON().previousToken).not.toBe("");
  await send(widget, "After");
  await expect(texts(widget)).toHaveText(["Before", "After"]);
  await browser.close();
});

test("the home view follows the queue, and names the opening time in the customer's zone", async ({
  newPerson,
  cluster,
}) => {
  const page = await newPerson({ timezoneId: "Asia/Tokyo", locale: "en-US" });
  const [hours, day] = [
    `hours-${newId().slice(0, 6)}`,
    new Date(Date.now() + 3 * 86_400_000).toISOString().slice(0, 10),
  ];
  await extendRoutingConfig(cluster.api, `[hours.${hours}]\ntime_zone = "UTC"\nopen = ["${day} 01:30-05:00"]`);
  const closed = await createTeam(cluster, { queueOptions: `hours = "${hours}"` });
  let widget = await openWidget(page, cluster, closed.account, {
    appearance: { texts: { en: { closed: "Gone fishing." } } },
  });
  await expect(widget.getByText(/We open again on .*10:30\sAM GMT\+9/)).toBeVisible();
  await expect(widget.getByText("Gone fishing.")).toBeVisible();
  await expect(button(widget, "Leave us a message")).toBeVisible();
  await expectAccessible(page, "widget-closed");

  const open = await createTeam(cluster);
  widget = await openWidget(page, cluster, open.account);
  await expect(widget.getByText("Leave us a message")).toBeVisible();
  await logInAgent(cluster, open, page);
  await expect(widget.getByText("Our team is online")).toBeVisible();

  await button(widget, "Start a conversation").click();
  await cluster.api("SupervisorService/PauseQueue", { queue: open.queue, requestId: newId(), reason: "Test" });
  await send(widget, "Too late");
  await expect(widget.getByRole("status")).toContainText("Your message waits until we answer it");
  await expect(texts(widget).first()).toHaveText("Too late");
  await expect(widget.getByRole("alert")).toHaveCount(0);
});

test("ending a chat that waits withdraws the request, and closing the widget does not", async ({
  page,
  cluster,
  team,
}) => {
  const widget = await openWidget(page, cluster, team.account);
  await send(widget, "Where is my bag?");
  await expect(widget.getByText("Your message waits until we answer it")).toBeVisible();
  await button(widget, "Minimize").click();
  await page.reload();
  await button(widget, "Open chat").click();
  await expect(widget.getByText("Your place in line")).toBeVisible();
  await button(widget, "End chat").click();
  await expect(widget.getByRole("heading", { name: "End this chat and withdraw your request?" })).toBeVisible();
  await button(widget, "Yes, end it").click();
  await expect(widget.getByText("Your place in line")).toHaveCount(0);
  await expect(button(widget, "Yes, end it")).toHaveCount(0);
  await expect(button(widget, "End chat")).toHaveCount(0);
  expect((await cluster.api("SupervisorService/ListConversations", { queue: team.queue })).conversations).toEqual([]);
});

test("a signed-in customer finds a later answer on another device, and reopens the ticket", async ({
  page,
  newPerson,
  cluster,
  team,
}) => {
  const jwt = await identitySigner(cluster, team.account);
  const first = await openWidget(page, cluster, team.account, { identity: jwt("Jo") });
  await send(first, "How do I return these shoes?");
  const agent = await logInAgent(cluster, team, page);
  const conversationId = await agent.accept();
  await agent.reply("I will get you a code.");
  await button(first, "End chat").click();
  await button(first, "Yes, end it").click();
  await expect(first.getByText("a reply reopens your request")).toBeVisible();
  await agent.finishWrapUp();
  await button(first, "Minimize").click();
  const { ticketId } = (await cluster.api("TicketService/GetTicket", { conversationId })).ticket;
  await cluster.api("TicketService/ReplyToTicket", { requestId: newId(), ticketId, text: "Your code is `RX-42`." });

  const phone = await newPerson();
  const widget = widgetOf(phone);
  await phone.goto(await publishHostPage(cluster, team.account, { identity: jwt("Jo") }));
  await button(widget, "Open chat, 1 unread message").click();
  await history(widget).filter({ hasText: "New reply" }).click();
  await expect(texts(widget).last()).toHaveText("Your code is RX-42.");
  await expectAccessible(phone, "widget-earlier-chat");
  await button(widget, "Minimize").click();
  await button(widget, "Open chat").click();

  await send(widget, "It does not work.");
  await expect(button(widget, "End chat")).toBeVisible();
  await cluster.api("TicketService/ReplyToTicket", { requestId: newId(), ticketId, text: "Try RX-43." });
  await expect(texts(widget)).toContainText(["How do I return", "RX-42", "It does not work.", "Try RX-43."]);
});

test("a reply in a live chat is read once the widget says so", async ({ page, cluster, team }) => {
  const widget = await openWidget(page, cluster, team.account);
  await send(widget, "How do I return these shoes?");
  const agent = await logInAgent(cluster, team, page);
  const conversationId = await agent.accept();
  await agent.reply("Your code is RX-42.");
  await expect(texts(widget).last()).toHaveText("Your code is RX-42.");
  const isRead = async () => {
    const { ticket, entries } = await cluster.api("TicketService/GetTicket", { conversationId });
    return ticket.customerReadSequence >= entries.find((entry) => entry.text === "Your code is RX-42.")?.sequence;
  };
  await button(widget, "Minimize").click();
  await expect.poll(isRead).toBe(true);
});

test("on a single-page site without frame storage, the chat survives, alerts and logs out", async ({
  page,
  cluster,
  team,
}) => {
  await page.setViewportSize({ width: 375, height: 667 });
  await page.addInitScript(() => {
    window.seen = [];
    if (window === top) {
      const listen = (name) => [
        "on",
        name,
        ({ detail }) => window.seen.push([name, ...Object.keys(detail ?? {})].join()),
      ];
      window.Antiphon = [...["ready", "start", "reply"].map(listen), ["identify", { name: "Jo" }]];
      return;
    }
    Object.defineProperty(window, "localStorage", {
      configurable: true,
      get() {
        throw new DOMException("Blocked", "SecurityError");
      },
    });
    const { start } = OscillatorNode.prototype;
    OscillatorNode.prototype.start = function (when) {
      window.seen.push("note");
      start.call(this, when);
    };
  });
  const fields = [{ label: "Order", kind: "PRE_CHAT_FIELD_KIND_NUMBER", required: true }];
  const appearance = { fields, consent: "I agree" };
  await page.goto(await publishHostPage(cluster, team.account, { appearance, position: "left" }));
  const widget = widgetOf(page);
  await expect(button(widget, "Open chat")).toBeVisible();
  expect((await page.locator("iframe").boundingBox()).x).toBe(0);
  await button(widget, "Open chat").click();

  await test.step("the form needs its answer and the consent", async () => {
    await expect(widget.getByText("Hello, Jo.")).toBeVisible();
    await widget.getByLabel("Order").fill("42");
    await button(widget, "Start a conversation").click();
    await widget.getByLabel("I agree").check();
    await send(widget, "Where is it?");
  });
  const agent = await logInAgent(cluster, team, page);
  const conversationId = await agent.accept();
  await expect
    .poll(async () => (await cluster.api("WidgetService/GetVisitorDetails", { conversationId })).details?.form)
    .toMatchObject({ answers: [{ label: "Order", value: "42" }], consent: "I agree" });

  await test.step("Back closes the panel, and a reply reaches a page with a new body", async () => {
    await expect.poll(() => widget.locator("body").evaluate(() => window.history.state)).toBe("panel");
    await page.evaluate(() => window.history.back());
    await expect(button(widget, "Open chat")).toBeVisible();
    await page.evaluate(() => document.body.replaceWith(document.createElement("body")));
    await agent.reply("See https://shop.example/hilfe/rücksendung.");
    await expect(page).toHaveTitle("(1) 💬 Example shop");
    await expect.poll(() => widget.locator("body").evaluate(() => window.seen)).toContain("note");
    expect(await page.evaluate(() => window.seen)).toEqual(["ready", "start,conversationId", "reply,conversationId"]);
  });

  await test.step("the chat outlasts the page, but not a logout", async () => {
    await page.reload();
    await button(widget, "Open chat, 1 unread message").click();
    await expect(transcript(widget).getByRole("link")).toHaveAttribute(
      "href",
      "https://shop.example/hilfe/rücksendung",
    );
    await expect(page).toHaveTitle("Example shop");
    await page.evaluate(() => {
      window.Antiphon.configure({ launcher: "hidden" });
      window.Antiphon.logout();
      window.Antiphon.open();
    });
    await expect(widget.getByText("Hello.", { exact: true })).toBeVisible();
    await expect(widget.getByLabel("Order")).toHaveValue("");
    expect(await page.evaluate(() => Object.keys(localStorage).join())).not.toContain("anonymous");
    await button(widget, "Minimize").click();
    await expect(page.locator("iframe")).toBeHidden();
  });
});

test("a logout in one tab removes the chat from another", async ({ page, context, cluster, team }) => {
  const widget = await openWidget(page, cluster, team.account);
  await send(widget, "My secret");
  await expect(widget.getByText("Your place in line")).toBeVisible();
  const tab = await context.newPage();
  await tab.goto(page.url());
  await widgetOf(tab).locator(".launcher").waitFor();

  await tab.evaluate(() => window.Antiphon.logout());
  await button(widget, "Open chat").click();
  await expect(widget.getByText("Hello.", { exact: true })).toBeVisible();
  await expect(widget.getByText("My secret")).toHaveCount(0);
});

/** Collects the tokens that a page's widget receives, as a thief of them would. */
function copyTokens(page) {
  const tokens = [];
  page.on("response", async (response) => {
    if (response.url().endsWith("/CreateVisitorToken") && response.ok()) tokens.push((await response.json()).token);
  });
  return tokens;
}

async function isAccepted(cluster, token) {
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  const url = `${cluster.url}/antiphon.auth.v1.AuthService/GetIdentity`;
  return (await fetch(url, { method: "POST", headers, body: "{}" })).ok;
}

for (const isDropped of [false, true]) {
  const how = isDropped ? "before the frame gets the message" : "at once";
  test(`a logout ends a copy of the token, although the page leaves ${how}`, async ({ page, cluster, team }) => {
    const tokens = copyTokens(page);
    const widget = await openWidget(page, cluster, team.account);
    await send(widget, "My secret");
    await expect(widget.getByText("Your place in line")).toBeVisible();
    expect(await isAccepted(cluster, tokens[0])).toBe(true);
    const dropMessages = () => addEventListener("message", (event) => event.stopImmediatePropagation(), true);
    if (isDropped) await widget.locator("body").evaluate(dropMessages);

    await page.evaluate(() => {
      window.Antiphon.logout();
      location.href = "about:blank";
    });
    await expect.poll(() => isAccepted(cluster, tokens[0])).toBe(false);
  });
}

test("a logout ends the tokens of earlier pages after an outage, and spares another device", async ({
  page,
  browser,
  cluster,
  team,
}) => {
  const identity = (await identitySigner(cluster, team.account))("Jo");
  const phone = await browser.newPage();
  const [tokens, phoneTokens] = [copyTokens(page), copyTokens(phone)];
  for (const device of [phone, page, page]) {
    const widget = await openWidget(device, cluster, team.account, { identity });
    await expect(widget.getByText("Hello, Jo.")).toBeVisible();
  }
  expect(tokens).toHaveLength(2);

  // The page after signing out has no identity, and cannot reach the cluster.
  await openWidget(page, cluster, team.account);
  await page.route("**/RevokeVisitorToken", (route) => route.abort());
  await page.evaluate(() => window.Antiphon.logout());
  await expect(button(widgetOf(page), "Open chat")).toBeVisible();
  await page.goto("about:blank");
  await page.unrouteAll();
  expect(await isAccepted(cluster, tokens[0])).toBe(true);

  await openWidget(page, cluster, team.account);
  for (const token of tokens) await expect.poll(() => isAccepted(cluster, token)).toBe(false);
  expect(await isAccepted(cluster, phoneTokens[0])).toBe(true);
  await phone.close();
});

test("logout forgets a configured name, and a script that removes the frame cannot freeze the page", async ({
  page,
  cluster,
  team,
}) => {
  const widget = await openWidget(page, cluster, team.account);
  await page.evaluate(() => window.Antiphon.configure({ name: "Alex" }));
  await expect(widget.getByText("Hello, Alex.")).toBeVisible();
  await page.evaluate(() => window.Antiphon.logout());
  await button(widget, "Open chat").click();
  await expect(widget.getByText("Hello.")).toBeVisible();

  await page.evaluate(async () => {
    const remove = () => document.querySelector("iframe")?.remove();
    const blocker = new MutationObserver(remove);
    blocker.observe(document.documentElement, { childList: true });
    remove();
    await new Promise(requestAnimationFrame);
    blocker.disconnect();
  });
  await expect(widget.locator(".launcher")).toBeVisible();
});

test("the widget is small, and loads only on allowed origins", async ({ page, cluster, team }) => {
  const download = async (url) => {
    const response = await fetch(url);
    return withoutComments(response.headers.get("content-type"), Buffer.from(await response.arrayBuffer()));
  };
  const gzipped = async (urls) =>
    (await Promise.all(urls.map(download))).reduce((sum, body) => sum + gzipSync(body).length, 0);
  const [files, held, isLater] = [
    new Set(),
    [],
    (url) => /\/(extras\/index\.js|extras\.css|customer\.json|rich-text\.js)$/.test(String(url)),
  ];
  page.on(
    "request",
    (request) => request.method() === "GET" && request.url().startsWith(cluster.url) && files.add(request.url()),
  );
  // The first load is everything that a chat needs while the later parts are held back.
  await page.route(isLater, (route) => held.push(route));
  await page.goto(await publishHostPage(cluster, team.account), { waitUntil: "commit" });
  await expect.poll(() => held.length, "the later parts are requested before the panel opens").toBe(3);
  const widget = widgetOf(page);
  await button(widget, "Open chat").click();
  await send(widget, "Hello");
  await expect(widget.getByText("Your place in line")).toBeVisible();
  const first = [...files].filter((url) => !isLater(url));
  await Promise.all(held.map((route) => route.continue()));
  await expect(button(widget, "Attach files")).toBeVisible();
  for (const last of ["uc-micro.js", "help.css", "history.css"])
    await expect.poll(() => [...files].some((url) => url.endsWith(last))).toBe(true);
  const [firstBytes, allBytes] = [await gzipped(first), await gzipped([...files])];
  console.log(
    `The widget loads ${first.length} files with ${firstBytes} gzipped bytes first, and ${files.size} with ${allBytes} in all, without comments.`,
  );
  expect(first.length).toBeGreaterThan(20);
  const texts = [...files].flatMap((url) => url.split("/locales/")[1] ?? []);
  expect(texts).toEqual(["languages.json", "en/widget.json", "en/customer.json"]);
  expect(firstBytes).toBeLessThan(65_000);
  expect(allBytes).toBeLessThan(140_000);
  expect(await gzipped([`${cluster.url}/widget.js`])).toBeLessThan(4_000);

  await page.evaluate(() => postMessage({ type: "layout", style: {}, title: "Forged" }, "*"));
  await expect(page.locator("iframe")).toHaveAttribute("title", "Chat");

  const refused = page.waitForEvent("console", (message) => message.text().includes("frame-ancestors"));
  await page.goto((await publishHostPage(cluster, team.account)).replace("127.0.0.1", "localhost"));
  await refused;
  await page.evaluate(() => window.Antiphon.open());
  await expect(page.locator("iframe")).toBeHidden();
});

test("text has AA contrast with every accent color", () => {
  const colors = (css) => [...css.matchAll(/rgb\((.*?)\)/g)].map((match) => match[1].split(" ").map(Number));
  const linear = (part) => (part / 255 <= 0.04045 ? part / 255 / 12.92 : ((part / 255 + 0.055) / 1.055) ** 2.4);
  const luminance = ([red, green, blue]) =>
    0.2126 * linear(red) + 0.7152 * linear(green) + 0.0722 * linear(blue) + 0.05;
  const failures = [];
  for (let color = 0; color < 0x1000; color++) {
    const hex = `#${color.toString(16).padStart(3, "0").replace(/./g, "$&$&")}`;
    const tokens = accentTokens(hex);
    const [[accent], [hover], [on], text, soft] = [
      "accent",
      "accent-hover",
      "on-accent",
      "accent-text",
      "accent-soft",
    ].map((name) => colors(tokens[`--${name}`]));
    const pairs = [
      [on, accent],
      [on, hover],
      [text[0], soft[0]],
      [text[1], soft[1]],
      [text[0], [238, 240, 245]],
      [text[1], [34, 39, 53]],
    ];
    const ratios = pairs.map(([one, other]) => luminance(one) / luminance(other));
    if (ratios.some((ratio) => Math.max(ratio, 1 / ratio) < 4.5)) failures.push(hex);
  }
  expect(failures).toEqual([]);
});

test("the page can neither read nor set the help center's signed-in customer", async ({ page, cluster, team }) => {
  const key = `widget.${team.account}.identity`;
  const copyKey = `antiphon.widget.@${team.account}`;
  await page.goto(`${cluster.url}/sign-in`);
  await page.evaluate((key) => sessionStorage.setItem(`antiphon.${key}`, '"secret"'), key);
  const widget = await openWidget(page, cluster, team.account);
  const copy = () => page.evaluate((copyKey) => sessionStorage.getItem(copyKey), copyKey);
  await expect.poll(copy).toContain(".open");
  expect(await copy()).not.toContain("secret");

  const forged = JSON.stringify({ origin: "https://other.example", logoutMs: 0, entries: { [key]: "forged" } });
  await page.evaluate(([copyKey, forged]) => sessionStorage.setItem(copyKey, forged), [copyKey, forged]);
  await page.reload();
  const launcher = widget.locator(".launcher");
  expect(await launcher.evaluate((_, key) => sessionStorage.getItem(`antiphon.${key}`), key)).toBe('"secret"');
});
