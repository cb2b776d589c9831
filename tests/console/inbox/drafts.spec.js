// A draft keeps its audience, follows its author to another computer, and takes no room until it is begun.

import { acceptOffer, attach, goReady, textFile, transcript } from "../support/desk.js";
import { createTeam, expect, expectAccessible, newId, signIn, test } from "../support/fixtures.js";
import { choose, mailFrom, openRow, rows } from "../support/inbox.js";
import { addresses, button, composer, openMailThread, textbox } from "../support/mail-desk.js";
import { connectChannels } from "../support/simulator.js";

const LAPTOP = { width: 1366, height: 657 };
const PHONE = { width: 390, height: 844 };
const SECRET = "For Ann only: your card was declined";

/** Returns the list of the drafts that a page saves from now on. */
function watchSaves(page) {
  const saves = [];
  page.on("request", (request) => request.url().endsWith("/SaveDraft") && saves.push(request.postDataJSON().draft));
  return saves;
}

/** Waits until the cluster has the agent's draft with this text. */
function expectStored(desk, text) {
  const stored = async () => JSON.stringify(await desk.callAs(desk.agent, "DraftService/ListDrafts", {}));
  return expect.poll(stored, { timeout: 30_000, intervals: [1_000] }).toContain(text);
}

test("a reply to Ann goes to Ann, although Bob has written meanwhile", async ({ page, cluster }) => {
  await page.setViewportSize(LAPTOP);
  const desk = await openMailThread(page, cluster);

  await test.step("the composer is one line, and a click on it does not miss", async () => {
    await expect(textbox(page, "Reply")).toBeVisible();
    expect((await composer(page).boundingBox()).height).toBeLessThan(50);
    await expectAccessible(page, "composer-idle");
    await button(page, "Note").click({ delay: 200 });
    await expect(textbox(page, "Note")).toBeFocused();
  });

  await button(page, "Reply").click();
  await page.keyboard.type(SECRET);
  await desk.answer("Bob", "Bob wants to know too.");
  await expect(composer(page)).toContainText("A newer email has other recipients.");
  await expectAccessible(page, "composer-recipients-kept");
  await page.reload();
  await expect(addresses(page, "To")).toHaveText(["ann@example.com"]);
  await expect(addresses(page, "Cc")).toHaveCount(0);
  await page.setViewportSize(PHONE);
  await expectAccessible(page, "composer-recipients-kept-phone");
  await page.setViewportSize(LAPTOP);

  await test.step("an undone reply that meets a forward loses its recipients", async () => {
    await mailFrom(page, "Bob").scrollIntoViewIfNeeded();
    await choose(page, "Other ways to send", /^Send(?! and)/);
    await button(page, "Forward").click();
    await textbox(page, "To").fill("bank@example.com");
    await textbox(page, "Reply").click();
    await page.keyboard.type("Is this fraud?");
    await button(page.locator(".toasts"), "Undo").click();
    await expect(composer(page)).toContainText("two texts that were written for different people");
    await expect(addresses(page, "To")).toHaveCount(0);
  });

  await test.step("a forward becomes a reply only when confirmed", async () => {
    await button(page, "Forward").click();
    await button(page, "Reply").click();
    await expect(page.getByRole("dialog")).toContainText("would go to ann@example.com.");
    await button(page, "Use as reply").click();
    await expect(addresses(page, "To")).toHaveText(["ann@example.com"]);
  });

  await textbox(page, "Reply").click();
  await page.keyboard.press("Control+a");
  await page.keyboard.type(SECRET);
  await page.keyboard.press("Control+Enter");
  await desk.mailbox("Ann").expectToReceive(SECRET);
  const sent = (await desk.mailbox("Ann").mails()).filter(({ text }) => text.includes(SECRET));
  expect(sent).toMatchObject([{ recipients: ["ann@example.com"] }]);
  expect(sent[0].text).not.toContain("Bob wants");
  expect(await desk.mailbox("Bob").received()).not.toContain("declined");
});

test("a draft keeps the recipients that its author chose, and does not leave without an expired file", async ({
  page,
  cluster,
}) => {
  await openMailThread(page, cluster);
  await textbox(page, "Reply").click();
  await page.keyboard.type("Is this fraud?");
  await composer(page).getByRole("button", { name: "Remove ann@example.com" }).click();
  await textbox(page, "To").fill("bank@example.com");
  await button(page, "Bcc").click();
  await textbox(page, "Bcc").fill("audit@example.com");
  await textbox(page, "Bcc").press("Enter");
  await button(page, "Note").click();
  await button(page, "Reply").click();
  await expect(addresses(page, "To")).toHaveText(["bank@example.com"]);
  await expect(addresses(page, "Cc")).toHaveCount(0);
  await expect(addresses(page, "Bcc")).toHaveText(["audit@example.com"]);

  await attach(page, textFile("statement.txt"));
  await page.clock.setSystemTime(Date.now() + 24 * 3_600_000);
  await textbox(page, "Reply").press("Control+Enter");
  await expect(composer(page).getByRole("alert")).toContainText("statement.txt");
  await expect(textbox(page, "Reply")).toHaveText("Is this fraud?");
});

test("a note stays a note when a colleague's chat ends, and after a reload", async ({ page, newPerson, cluster }) => {
  const team = await createTeam(cluster, { queueOptions: "" });
  const ben = await newPerson();
  await signIn(ben, cluster.url, team.colleague, "/inbox");
  await goReady(ben);
  const { conversationId, api } = await team.openConversation("Hello");
  await acceptOffer(ben);
  const find = () => cluster.api("TicketService/GetTicket", { conversationId }).catch(() => ({}));
  await expect.poll(async () => (await find()).ticket?.assignee).toBe(team.colleague);
  await signIn(page, cluster.url, team.agent, `/inbox/all/${(await find()).ticket.ticketId}`);
  await textbox(page, "Note").click();
  await page.keyboard.type("He is ");
  await api("ConversationService/Close", { requestId: newId(), conversationId });
  await expect(button(page, "Reply")).toBeVisible();
  await page.keyboard.type("rude");
  await expect(textbox(page, "Note")).toHaveValue("He is rude");

  await button(page, "Reply").click();
  await page.keyboard.type("Dear Casey");
  await button(page, "Note").click();
  await page.keyboard.type("!");
  await page.reload();
  await expect(textbox(page, "Note")).toHaveValue(/He is rude/);
});

test("a reply leaves on another channel only when confirmed", async ({ page, cluster }) => {
  const team = await createTeam(cluster, { queueOptions: "" });
  const channels = await connectChannels(cluster, team);
  const { messenger, mailbox } = await channels.createCustomer();
  await messenger.write("Where is my bag?");
  await signIn(page, cluster.url, team.agent, "/inbox/unassigned");
  const ticketId = await openRow(page, "Where is my bag?");
  await textbox(page, "Reply").fill("It is in Lisbon.");
  const move = { requestId: newId(), ticketId, account: channels.mail, address: "li.wei@example.com" };
  await cluster.api("DeliveryService/MoveConversation", move);
  await expect(composer(page)).toContainText("You began this reply for WeChat. It now goes to Email.");
  await textbox(page, "Reply").press("Enter");
  await expect(page.getByRole("dialog", { name: "Send on another channel?" })).toBeVisible();
  await expect(transcript(page)).not.toContainText("Lisbon");
  await button(page, "Send anyway").click();
  await mailbox.expectToReceive("It is in Lisbon.");
});

test("a draft follows its author to another computer, and does not return once it is sent", async ({
  page,
  newPerson,
  cluster,
}) => {
  const saves = watchSaves(page);
  const desk = await openMailThread(page, cluster);
  await button(page, "Reply").click();
  expect(saves).toEqual([]);
  const startMs = Date.now();
  await page.keyboard.type(SECRET, { delay: 30 });
  await attach(page, textFile("statement.txt"));
  await expectStored(desk, "statement.txt");
  expect(saves.length).toBeLessThanOrEqual(1 + (Date.now() - startMs) / 10_000);
  const read = await desk.callAs(desk.supervisor, "TicketService/GetTicket", { ticketId: desk.ticketId });
  expect(JSON.stringify(read)).not.toContain("declined");

  const laptop = await newPerson();
  const laptopSaves = watchSaves(laptop);
  await signIn(laptop, cluster.urls.sha, desk.agent, "/inbox/unassigned");
  await expect(rows(laptop)).toContainText(`Draft: ${SECRET}`);
  await openRow(laptop, "Order 17");
  await expect(textbox(laptop, "Reply")).toHaveText(SECRET);
  await expect(addresses(laptop, "To")).toHaveText(["ann@example.com"]);
  await expect(addresses(laptop, "Cc")).toHaveCount(0);
  await expect(laptop.getByRole("list", { name: "Attached files" })).toContainText("statement.txt");

  await test.step("if both computers change it, the author chooses", async () => {
    await page.route("**/SaveDraft", (route) => route.abort());
    await textbox(page, "Reply").click();
    await page.keyboard.type(" at the office");
    await expect(composer(page)).toContainText("saved only on this computer", { timeout: 30_000 });
    expect(laptopSaves).toEqual([]);
    await textbox(laptop, "Reply").click();
    await laptop.keyboard.type(" at home");
    await expectStored(desk, "at home");
    await page.unrouteAll();
    await page.reload();
    await expect(composer(page)).toContainText(/another computer.*at home/);
    await expect(textbox(page, "Reply")).toContainText("at the office");
    await expectAccessible(page, "composer-two-versions");
    await button(page, "Use that version").click();
    await expect(textbox(page, "Reply")).toContainText("at home");
  });

  const savesBefore = laptopSaves.length;
  await laptop.keyboard.press("Control+Enter");
  await expect(mailFrom(page, "Ada Lovelace")).toContainText("at home");
  await expect(textbox(page, "Reply")).toHaveText("");
  await page.reload();
  await expect(mailFrom(page, "Ada Lovelace")).toContainText("statement.txt");
  await expect(textbox(page, "Reply")).toHaveText("");
  expect(laptopSaves).toHaveLength(savesBefore);
  expect(await desk.callAs(desk.agent, "DraftService/ListDrafts", {})).toMatchObject({ drafts: [] });
});

test("a new mail follows its author too, and leaves the browser when they sign out", async ({ page, cluster }) => {
  const desk = await openMailThread(page, cluster);
  const size = page.viewportSize();
  await page.setViewportSize(PHONE);
  await expectAccessible(page, "composer-idle-phone");
  await page.setViewportSize(size);
  await choose(page, "New", "New email");
  // A draft needs a mailbox to be saved, and earlier tests have added several.
  await page.getByRole("combobox", { name: "From" }).selectOption(desk.channels.mail);
  await textbox(page, "To").fill("clara@example.com");
  await textbox(page, "Message").click();
  await page.keyboard.type("Your voucher is ready.");
  await page.getByRole("button", { name: /^Account of/ }).click();
  await page.getByRole("menuitem", { name: "Sign out" }).click();
  await expect(page.getByLabel("User name")).toBeVisible();
  expect(await page.evaluate(() => JSON.stringify(localStorage))).not.toContain("voucher");

  await signIn(page, cluster.urls.fra, desk.agent, "/inbox/mine/new");
  await expect(textbox(page, "Message")).toHaveText("Your voucher is ready.");
  await expect(addresses(page, "To")).toHaveText(["clara@example.com"]);
});
