// Typing runs no shortcut, shortcuts work on any keyboard, and every change of status can be undone.

import { acceptOffer, goReady } from "../support/desk.js";
import { expect, expectAccessible, newId, signIn, test } from "../support/fixtures.js";
import { choose, leaveList, mailFrom, openRow, openView, rows, thread } from "../support/inbox.js";
import { button, openMailThread, textbox } from "../support/mail-desk.js";

const MODIFIERS = { Alt: 1, Control: 2 };
const toasts = (page) => page.locator(".toasts");

/** Presses a key of another keyboard. `letter` is the one that its layout has on the key. */
async function pressOn(page, modifiers, key, letter, text) {
  const session = await page.context().newCDPSession(page);
  const event = {
    modifiers: modifiers.reduce((sum, name) => sum + MODIFIERS[name], 0),
    key,
    code: `Key${letter}`,
    windowsVirtualKeyCode: letter.charCodeAt(0),
  };
  await session.send("Input.dispatchKeyEvent", { type: text ? "keyDown" : "rawKeyDown", text, ...event });
  await session.send("Input.dispatchKeyEvent", { type: "keyUp", ...event });
  await session.detach();
}

test("typing lands in the reply from wherever the focus is, and presses nothing", async ({ page, cluster }) => {
  const desk = await openMailThread(page, cluster);
  const before = await desk.ticket();
  const address = page.url();
  const reply = textbox(page, "Reply");
  await page.keyboard.type("Hello ");
  await expect(reply).toHaveText("Hello");
  for (const [word, element] of [
    ["dear", button(thread(page), "Resolve")],
    ["Ann,", rows(page).getByRole("checkbox")],
    ["jokes", page.getByRole("log", { name: "Timeline" })],
  ]) {
    await element.focus();
    await page.keyboard.type(`${word} `);
  }
  await expect(reply).toHaveText("Hello dear Ann, jokes");
  expect(page.url()).toBe(address);

  await test.step("also from inside a formatted mail, and while its ticket is loading", async () => {
    const raw = ["From: Cy <cy@example.com>", "Subject: Voucher", "Content-Type: text/html", "", "<p>Where is it?</p>"];
    let release;
    const released = new Promise((resolve) => (release = resolve));
    await page.route("**/GetThread", (route) => released.then(() => route.continue()));
    await desk.mailbox("Cy").write("", { raw: raw.join("\r\n") });
    await rows(page).filter({ hasText: "Voucher" }).getByRole("link").click();
    await page.keyboard.type("We ");
    release();
    await expect(reply).toHaveText("We");
    await expect(mailFrom(page, "Cy").locator("iframe")).toHaveAttribute("tabindex", "0");
    await mailFrom(page, "Cy").locator("iframe").click();
    await page.keyboard.type("sent");
    await expect(reply).toHaveText("We sent");
  });

  await test.step("without a composer, spaces and line breaks press no button", async () => {
    await openView(page, "Unassigned");
    await rows(page).filter({ hasText: "Order 17" }).getByRole("checkbox").check();
    await button(page.locator(".bulk"), "Resolve").focus();
    await page.keyboard.type("see you soon\n");
    await page.keyboard.press("Alt+i");
    await expect(page.getByRole("dialog", { name: "Keyboard shortcuts" })).toContainText("Alt EResolve");
  });
  expect(await desk.ticket()).toMatchObject({ status: before.status, assignee: "", revision: before.revision });
});

test("on a Mac, Option types, and the shortcuts have the Mac's keys", async ({ page, cluster, team }) => {
  await page.addInitScript(() => Object.defineProperty(navigator, "platform", { value: "MacIntel" }));
  await page.setViewportSize({ width: 1366, height: 657 });
  await signIn(page, cluster.urls.fra, team.agent, "/inbox");
  await goReady(page);
  await team.openConversation();
  await acceptOffer(page);
  await expect(page.locator(".load")).toContainText("1 of 4 chats");
  for (const [key, letter] of ["ęE", "śS", "¥Y"]) await pressOn(page, ["Alt"], key, letter, key);
  await expect(textbox(page, "Reply")).toHaveValue("ęś¥");

  await team.openConversation("Hi", "Oliver Grant");
  await expect(page.getByRole("group", { name: "Offer from Oliver Grant" })).toContainText("⌃ ⌥ Y");
  await pressOn(page, ["Alt"], "¥", "Y", "¥");
  await expect(textbox(page, "Reply")).toHaveValue("ęś¥¥");
  await pressOn(page, ["Control", "Alt"], "¥", "Y");
  await expect(thread(page).getByRole("heading", { name: "Oliver Grant" })).toBeVisible();

  await team.openConversation("Hi", "Mia Stone");
  await expect(page.getByRole("group", { name: "Offer from Mia Stone" })).toBeVisible();
  await page.getByRole("log", { name: "Timeline" }).focus();
  await pressOn(page, ["Alt"], "¥", "Y", "¥");
  await expect(thread(page).getByRole("heading", { name: "Mia Stone" })).toBeVisible();
  await expect(textbox(page, "Reply")).toHaveValue("");
  await pressOn(page, ["Control", "Alt"], "т", "N");
  await expect(textbox(page, "Note")).toBeFocused();
  await pressOn(page, ["Control", "Alt"], "Dead", "I");
  await expect(page.getByRole("dialog", { name: "Keyboard shortcuts" })).toContainText("⌃ ⌥ EResolve");
  await expectAccessible(page, "shortcuts-mac");
  await page.setViewportSize({ width: 390, height: 844 });
  await expectAccessible(page, "shortcuts-phone");
});

/** Stores the macro "Done", which tags and resolves a ticket. */
async function storeMacro({ api }) {
  const actions = { changes: { status: "TICKET_STATUS_RESOLVED", addTags: ["done"] } };
  await api("RuleService/SetMacros", {
    requestId: newId(),
    revision: (await api("RuleService/ListMacros")).revision,
    macros: [{ macroId: "done", name: "Done", actions }],
  });
}

test("every way to change a status has an undo that restores the ticket", async ({ page, cluster }) => {
  await storeMacro(cluster);
  const desk = await openMailThread(page, cluster);
  const { status, waitingSinceWallMs } = await desk.ticket();
  const expectStatus = (wanted) => expect.poll(async () => (await desk.ticket()).status).toBe(wanted);
  async function snooze() {
    await page.keyboard.press("Alt+s");
    await expect(page.getByRole("dialog", { name: "Snooze until" })).toBeVisible();
    await page.keyboard.press("Enter");
  }
  async function applyMacro() {
    await textbox(page, "Reply").click();
    await choose(page, "Macros", "Done");
  }
  async function resolveSelected() {
    await rows(page).getByRole("checkbox").check();
    await leaveList(page);
    await button(page.locator(".bulk"), "Resolve").click();
  }
  async function sendAndResolve() {
    await textbox(page, "Reply").fill("It was paid.");
    await page.keyboard.press("Control+Enter");
  }
  const ways = [
    ["RESOLVED", () => page.keyboard.press("Alt+e")],
    ["PENDING", () => choose(page, "Ticket status: New", "Waiting for customer")],
    ["SNOOZED", snooze],
    ["RESOLVED", applyMacro],
    ["RESOLVED", resolveSelected],
    ["RESOLVED", sendAndResolve],
  ];
  for (const [at, [changed, change]] of ways.entries()) {
    await expect(button(page, "Ticket status: New")).toBeVisible();
    await change();
    await expectStatus(`TICKET_STATUS_${changed}`);
    await expect(button(toasts(page), "Undo")).toBeVisible();
    if (at === 0 && process.env.SCREENSHOTS) await page.screenshot({ path: "screenshots/undo.png" });
    await (at % 2 ? button(toasts(page), "Undo").click() : page.keyboard.press("Alt+z"));
    await expectStatus(status);
    expect(await desk.ticket()).toMatchObject({ awaitsReply: true, waitingSinceWallMs, tags: [] });
  }
  await expect(textbox(page, "Reply")).toHaveText("It was paid.");
  const { entries } = await cluster.api("TicketService/GetTicket", { ticketId: desk.ticketId });
  expect(entries.find(({ text }) => text.includes("It was paid.")).delivery.state).toBe("REPLY_STATE_CANCELED");

  await test.step("an undo leaves a colleague's later status alone", async () => {
    await button(thread(page), "Resolve").click();
    await expectStatus("TICKET_STATUS_RESOLVED");
    const { ticketId, revision } = await desk.ticket();
    const changes = { status: "TICKET_STATUS_PENDING" };
    await cluster.api("TicketService/UpdateTicket", { requestId: newId(), ticketId, revision, changes });
    await button(toasts(page), "Undo").click();
    await expect(toasts(page)).toContainText(`${ticketId} keeps its status.`);
    await expectStatus("TICKET_STATUS_PENDING");
  });

  await test.step("All has the resolved tickets, and Unresolved does not", async () => {
    const { ticketId, revision } = await desk.ticket();
    const changes = { status: "TICKET_STATUS_RESOLVED" };
    await cluster.api("TicketService/UpdateTicket", { requestId: newId(), ticketId, revision, changes });
    await openView(page, /^All\b/);
    await openRow(page, "Order 17");
    await openView(page, "Unresolved");
    await expect(rows(page)).toHaveCount(0);
  });
});

test("spam is undone by keyboard, and an action that is not available leaves the browser's menu shut", async ({
  page,
  cluster,
}) => {
  const desk = await openMailThread(page, cluster);
  const { waitingSinceWallMs } = await desk.ticket();
  await choose(page, "More actions", "Mark as spam");
  await button(page.getByRole("dialog"), "Mark as spam").click();
  await expect(button(toasts(page), "Undo")).toBeVisible();
  await expect(button(thread(page), "Resolve")).toBeHidden();
  const reachesBrowser = (key) =>
    page.evaluate((init) => document.body.dispatchEvent(new KeyboardEvent("keydown", init)), {
      key,
      altKey: true,
      bubbles: true,
      cancelable: true,
    });
  expect([await reachesBrowser("e"), await reachesBrowser("f"), await reachesBrowser("d")]).toEqual([
    false,
    false,
    true,
  ]);
  await page.keyboard.press("Alt+z");
  await expect.poll(desk.ticket).toMatchObject({ spam: false, awaitsReply: true, waitingSinceWallMs });
});

test("a bulk change and its Undo each cover the tickets of two cells in one request", async ({ page, cluster }) => {
  await storeMacro(cluster);
  const subject = `Two sites ${newId()}`;
  const ticketIds = [];
  for (const account of ["web-de", "web-us"]) {
    const request = { requestId: newId(), account, customer: "ann", subject };
    ticketIds.push((await cluster.api("TicketService/CreateTicket", request)).ticket.ticketId);
  }
  const sent = [];
  page.on("request", (request) => {
    if (!/\/(BulkUpdateTickets|ApplyMacro|UndoStatusChange)$/.test(request.url())) return;
    const { tickets, ticketIds } = request.postDataJSON();
    sent.push(ticketIds ?? tickets.map(({ ticketId }) => ticketId));
  });
  await signIn(page, cluster.url, "admin", "/inbox/active");
  const listed = rows(page).filter({ hasText: subject });
  const statusOf = async (ticketId) => (await cluster.api("TicketService/GetTicket", { ticketId })).ticket.status;
  async function applyMacro() {
    await choose(page, "Apply a macro to the selected tickets", "Done");
    await button(page.getByRole("dialog"), "Apply").click();
  }
  for (const change of [() => button(page.locator(".bulk"), "Resolve").click(), applyMacro]) {
    await expect(listed).toHaveCount(2);
    for (const row of await listed.all()) await row.getByRole("checkbox").check();
    await change();
    await expect(toasts(page)).toContainText("2 tickets were updated.");
    await button(toasts(page), "Undo").click();
    await expect.poll(() => Promise.all(ticketIds.map(statusOf))).toEqual(["TICKET_STATUS_NEW", "TICKET_STATUS_NEW"]);
    await leaveList(page);
    expect(sent.splice(0).map((ids) => ids.toSorted())).toEqual([ticketIds.toSorted(), ticketIds.toSorted()]);
  }
});
