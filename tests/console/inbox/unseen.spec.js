// A message counts as seen only once it was on the screen, and the inbox asks before acting past one that was not.

import { acceptOffer, goReady, transcript } from "../support/desk.js";
import { createTeam, expect, expectAccessible, newId, signIn, test } from "../support/fixtures.js";
import { choose, mailFrom, rows, thread } from "../support/inbox.js";
import { button, composer, openMailThread, textbox } from "../support/mail-desk.js";

const STOP = "Stop, cancel the order!";
const LONG = Array.from({ length: 60 }, (_, at) => `Item ${at + 1} of my order`).join("\n");

const notice = (page) => composer(page).getByRole("button", { name: /new message/ });
const question = (page) => page.getByRole("dialog", { name: /new message/ });

/** Scrolls to the top of the timeline, as a reader does. */
async function scrollUp(page) {
  await transcript(page).hover();
  await page.mouse.wheel(0, -10_000);
  await expect.poll(() => transcript(page).evaluate((log) => log.scrollTop)).toBe(0);
}

test("a mail below the visible area is announced, and no way to send or resolve passes it unasked", async ({
  page,
  cluster,
}) => {
  const actions = { changes: { status: "TICKET_STATUS_RESOLVED" } };
  await cluster.api("RuleService/SetMacros", {
    requestId: newId(),
    macros: [{ macroId: "done", name: "Done", actions }],
    revision: (await cluster.api("RuleService/ListMacros", {})).revision,
  });
  await page.setViewportSize({ width: 1366, height: 657 });
  const desk = await openMailThread(page, cluster, LONG);
  await textbox(page, "Reply").click();
  await page.keyboard.type("It ships today.");
  await scrollUp(page);
  const send = await button(page, "Send and resolve").boundingBox();
  await desk.answer("Ann", STOP);
  await expect(notice(page)).toContainText("1 new message");
  expect(await button(page, "Send and resolve").boundingBox()).toEqual(send);
  await expectAccessible(page, "unseen-notice");

  const ways = [
    () => textbox(page, "Reply").press("Control+Enter"),
    () => button(page, "Send and resolve").click(),
    () => choose(page, "Other ways to send", "Send and wait"),
    () => button(thread(page), "Resolve").click(),
    () => choose(page, "Macros", "Done"),
  ];
  for (const way of ways) {
    await way();
    await expect(question(page)).toContainText(STOP);
    await button(question(page), "Cancel").click();
  }

  await test.step("a second Enter leads to the message, which is then seen", async () => {
    await page.setViewportSize({ width: 390, height: 844 });
    await expectAccessible(page, "unseen-notice-phone");
    await textbox(page, "Reply").press("Control+Enter");
    await expectAccessible(page, "unseen-question-phone");
    await page.keyboard.press("Enter");
    await expect(mailFrom(page, "Ann").getByText(STOP)).toBeInViewport();
    await textbox(page, "Reply").press("End");
    await expect(notice(page)).toBeHidden();
    expect(await desk.ticket()).toMatchObject({ awaitsReply: true, resolvedWallMs: "0" });
    await page.setViewportSize({ width: 1366, height: 657 });
  });

  await test.step("a colleague's reply is announced too, and is asked about once", async () => {
    await scrollUp(page);
    const reply = { requestId: newId(), ticketId: desk.ticketId, text: "It is canceled." };
    await desk.callAs(desk.supervisor, "TicketService/ReplyToTicket", reply);
    await expect(notice(page)).toContainText("1 new message");
    await textbox(page, "Reply").press("Control+Enter");
    await expect(question(page)).toContainText("It is canceled.");
    await expect(question(page)).not.toContainText(STOP);
    await expectAccessible(page, "unseen-question");
    await button(question(page), "Send anyway").click();
    await expect.poll(async () => (await desk.ticket()).preview).toBe("It ships today.");
  });
});

test("a mail that arrives behind a dialog is asked about", async ({ page, cluster }) => {
  const actions = { reply: "It ships today.", changes: { status: "TICKET_STATUS_RESOLVED" } };
  await cluster.api("RuleService/SetMacros", {
    requestId: newId(),
    macros: [{ macroId: "ships", name: "Ships", actions }],
    revision: (await cluster.api("RuleService/ListMacros", {})).revision,
  });
  const desk = await openMailThread(page, cluster);
  const dialog = page.getByRole("dialog");
  async function arrive(text) {
    await expect(dialog).toBeVisible();
    await desk.answer("Ann", text);
    await expect(transcript(page)).toContainText(text);
  }

  await textbox(page, "Reply").click();
  await choose(page, "Macros", "Ships");
  await arrive("First thought");
  await button(dialog, "Send and apply").click();
  await expect(dialog.getByRole("alert")).toContainText("First thought");
  await button(dialog, "Cancel").click();

  await button(thread(page), "Snooze").click();
  await arrive("Second thought");
  await button(dialog, "Snooze").click();
  await expect(question(page)).toContainText("Second thought");
  await button(question(page), "Cancel").click();

  await textbox(page, "Reply").click();
  await page.keyboard.type("We will look into it.");
  await choose(page, "Other ways to send", "Send and snooze");
  await arrive(STOP);
  await button(dialog, "Snooze").click();
  await expect(question(page)).toContainText(STOP);
  expect(await desk.ticket()).toMatchObject({ awaitsReply: true, preview: STOP });
  const sent = page.waitForRequest("**/ReplyToTicket");
  await button(question(page), "Send anyway").click();
  expect((await sent).postDataJSON().status).toBe("TICKET_STATUS_SNOOZED");
  await desk.mailbox("Ann").expectToReceive("We will look into it.");
});

test("the end of a long mail, a reply that crossed it, and the list do not count as seeing it", async ({
  page,
  cluster,
}) => {
  await page.setViewportSize({ width: 1366, height: 657 });
  const desk = await openMailThread(page, cluster, LONG);
  await button(page, "Note").click();
  await page.keyboard.type("I am on it.");
  const seenSequence = (await desk.ticket()).lastSequence;
  await scrollUp(page);
  await desk.answer("Ann", `${STOP}\n${LONG}`);
  await expect(notice(page)).toBeVisible();
  await button(page, "Add note").click();
  await expect(transcript(page).getByText("I am on it.")).toBeInViewport();

  await rows(page).getByRole("checkbox").check();
  const bulk = page.locator(".bulk");
  for (const scope of [thread(page), bulk]) {
    await button(scope, "Resolve").click();
    await expect(question(page)).toContainText(STOP);
    await button(question(page), "Cancel").click();
  }

  const crossing = { requestId: newId(), ticketId: desk.ticketId, text: "It ships today.", seenSequence };
  await desk.callAs(desk.agent, "TicketService/ReplyToTicket", crossing);
  await page.reload();
  await expect(mailFrom(page, "Ann").last().getByRole("button", { expanded: true })).toBeInViewport();
});

test("wrap-up asks about a last message that was not seen", async ({ page, cluster }) => {
  const team = await createTeam(cluster);
  await page.setViewportSize({ width: 1366, height: 657 });
  await signIn(page, cluster.url, team.agent, "/inbox");
  await goReady(page);
  const { conversationId, api } = await team.openConversation("Hello");
  const say = (text) => api("ConversationService/Send", { requestId: newId(), conversationId, text });
  await acceptOffer(page);
  for (let part = 1; part <= 6; part++) await say(`Part ${part}\na\nb\nc`);
  await expect(transcript(page).getByText("Part 6")).toBeInViewport();
  await scrollUp(page);
  await say(STOP);
  await api("ConversationService/Close", { requestId: newId(), conversationId });
  await button(page, "Finish wrap-up").click();
  await expect(question(page)).toContainText(STOP);
});

test("a chat message is read only once it was on the screen of a visible tab", async ({ page, cluster }) => {
  const team = await createTeam(cluster);
  await page.setViewportSize({ width: 1366, height: 657 });
  const marks = [];
  page.on("request", (request) => {
    const read = request.url().endsWith("/SendIndicator") && request.postDataJSON()?.readSequence;
    if (Number(read) > 0) marks.push(Number(read));
  });
  await signIn(page, cluster.url, team.agent, "/inbox");
  await goReady(page);
  const { conversationId, api } = await team.openConversation("Hello");
  const say = async (text) =>
    Number((await api("ConversationService/Send", { requestId: newId(), conversationId, text })).sequence);
  async function expectRead(sequence) {
    await expect.poll(() => marks.at(-1)).toBe(sequence);
  }
  await acceptOffer(page);
  let last = 0;
  for (let part = 1; part <= 5; part++) {
    last = await say(`Part ${part}\na\nb\nc`);
    await expectRead(last);
  }

  await scrollUp(page);
  const stop = await say(STOP);
  await expect(notice(page)).toBeVisible();
  await textbox(page, "Reply").fill("It ships today.");
  await page.keyboard.press("Enter");
  await expect(question(page)).toContainText(STOP);
  await page.keyboard.press("Escape");
  await expect(textbox(page, "Reply")).toHaveValue("It ships today.");
  expect(marks.at(-1)).toBe(last);
  await notice(page).click();
  await expectRead(stop);

  const setHidden = (value) =>
    page.evaluate((isHidden) => {
      Object.defineProperty(document, "hidden", { value: isHidden, configurable: true });
      document.dispatchEvent(new Event("visibilitychange"));
    }, value);
  await setHidden(true);
  const hello = await say("Are you there?");
  await expect(notice(page)).toBeVisible();
  expect(marks.at(-1)).toBe(stop);
  await setHidden(false);
  await expectRead(hello);
});
