// Redacting a message, and editing and deleting a note.

import { apiClient, extendRoutingConfig } from "../support/cluster.js";
import { acceptOffer, goReady, message, transcript } from "../support/desk.js";
import { PASSWORD, expect, expectAccessible, newId, signIn, test } from "../support/fixtures.js";
import { bodyOf, mailFrom, openRow, rows } from "../support/inbox.js";
import { button, openMailThread } from "../support/mail-desk.js";
import { connectChannels } from "../support/simulator.js";
import { openWidget, send, transcript as widgetTranscript } from "../support/widget.js";

const CARD = "4111 1111 1111 1234";
const PHONE = { width: 390, height: 844 };
const LAPTOP = { width: 1366, height: 657 };

const MAIL = [
  "Authentication-Results: mx; dmarc=pass",
  "From: Ann <ann@example.com>",
  "To: help@example.com",
  `Subject: Card ${CARD}`,
  `Message-ID: <${newId()}@example.com>`,
  "Content-Type: multipart/mixed; boundary=b",
  "",
  "--b",
  "Content-Type: text/html; charset=utf-8",
  "Content-Transfer-Encoding: base64",
  "",
  btoa("<p>Please charge <span>4111 <b>1111 1111</b>&nbsp;1234</span> for the flight.</p>"),
  ...["passport", "receipt"].flatMap((name) => [
    "--b",
    "Content-Type: text/plain",
    `Content-Disposition: attachment; filename=${name}.txt`,
    "",
    `The ${name}`,
  ]),
  "--b--",
].join("\r\n");

/** Opens the menu of the message or the note that has `text`, and chooses an item. */
async function chooseFor(page, text, item) {
  const row = transcript(page).locator(".msg").filter({ hasText: text });
  await row.getByRole("button", { name: /^Actions for this/ }).click();
  await page.getByRole("menuitem", { name: item }).click();
}

/** Selects `text` inside an element, as dragging across it does. */
function select(locator, text) {
  return locator.evaluate((element, wanted) => {
    const walker = document.createTreeWalker(element, NodeFilter.SHOW_TEXT);
    while (walker.nextNode() && !walker.currentNode.data.includes(wanted));
    const [node, start] = [walker.currentNode, walker.currentNode.data.indexOf(wanted)];
    getSelection().setBaseAndExtent(node, start, node, start + wanted.length);
  }, text);
}

test("a card number and a file leave a mail, its original, the list and a colleague's screen", async ({
  page,
  newPerson,
  cluster,
  team,
}) => {
  const { phone, mail } = await connectChannels(cluster, team);
  await phone(mail, "ann@example.com", "Ann").write("", { raw: MAIL });
  await page.setViewportSize(LAPTOP);
  await signIn(page, cluster.url, team.agent, "/inbox/unassigned");
  const ticketId = await openRow(page, CARD);
  const colleague = await newPerson();
  await signIn(colleague, cluster.url, "admin", `/inbox/all/${ticketId}`);
  await expect(bodyOf(mailFrom(colleague, "Ann"))).toContainText("1111 1111");

  const dialog = page.getByRole("dialog");
  const secret = dialog.getByLabel("Text to remove");
  await button(page, "Actions for this email").click();
  await page.getByRole("menuitem", { name: "Redact" }).click();
  await expect(button(dialog, "Redact")).toBeDisabled();
  await secret.fill("5500 0000");
  await button(dialog, "Redact").click();
  await expect(dialog).toContainText("This message does not contain that text.");
  await dialog.getByLabel("Select the text in the message").evaluate((field, card) => {
    const start = field.value.indexOf(card);
    field.setSelectionRange(start, start + card.length);
  }, CARD);
  await expect(secret).toHaveValue(CARD);
  await expect(dialog).not.toContainText("does not contain");
  await dialog.getByLabel("passport.txt").check();
  await expectAccessible(page, "redact-mail");
  await page.setViewportSize(PHONE);
  await expectAccessible(page, "redact-mail-phone");
  await page.setViewportSize(LAPTOP);
  await button(dialog, "Redact").click();
  await expect(dialog).toBeHidden();

  for (const screen of [page, colleague]) {
    await expect(bodyOf(mailFrom(screen, "Ann"))).toHaveText("Please charge ███ for the flight.");
    await expect(mailFrom(screen, "Ann")).toContainText("receipt.txt");
    await expect(screen.locator("body")).not.toContainText(/4111|passport/);
    await expect(transcript(screen)).toContainText("Ada Lovelace · Redacted a message");
  }
  await expect(rows(page)).toHaveText([/Card ███/]);
  await expectAccessible(page, "redacted-mail");
  const { entries } = await cluster.api("TicketService/GetTicket", { ticketId });
  const { sequence } = entries.find((entry) => entry.mail?.hasOriginal);
  const { originalUrl } = await cluster.api("TicketService/GetTicketMail", { ticketId, sequence });
  const original = await (await fetch(originalUrl)).text();
  expect(original).toContain("Please charge ███ for the flight.");
  expect(original).not.toMatch(/4111|passport|base64/);
  const audit = await cluster.api("AuditService/ListAuditEntries", { target: ticketId });
  expect(JSON.stringify(audit)).toContain("RedactEntry");
  expect(JSON.stringify(audit)).not.toContain(CARD);
});

test("an agent learns that a redaction has not covered a hidden ticket", async ({ page, cluster, team }) => {
  const { api } = cluster;
  const legal = `legal-${newId().slice(0, 6)}`;
  await extendRoutingConfig(api, `[queue.${legal}]\nprivate = true\nmembers = ["${team.colleague}"]\n`);
  const { phone, mail } = await connectChannels(cluster, team);
  await phone(mail, "ann@example.com", "Ann").write("My password is swordfish", { subject: "Locked out" });
  await page.setViewportSize(LAPTOP);
  await signIn(page, cluster.url, team.agent, "/inbox/unassigned");
  const ticketId = await openRow(page, "Locked out");
  const { entries } = await api("TicketService/GetTicket", { ticketId });
  const { sequence } = entries.find((entry) => entry.text.includes("swordfish"));
  const split = await api("TicketService/SplitTicket", { requestId: newId(), ticketId, sequence, subject: "Claim" });
  const { ticketId: claimId, revision } = split.ticket;
  const changes = { queue: legal };
  await api("TicketService/UpdateTicket", { requestId: newId(), ticketId: claimId, revision, changes });

  await button(page, "Actions for this email").click();
  await page.getByRole("menuitem", { name: "Redact" }).click();
  await page.getByLabel("Text to remove").fill("swordfish");
  await button(page.getByRole("dialog"), "Redact").click();
  await expect(page.getByText("The text may remain in a related ticket that you cannot see")).toBeVisible();
  await expectAccessible(page, "redacted-with-hidden-ticket");
});

test("an agent who has taken a colleague's ticket is told to ask a supervisor", async ({ page, cluster, team }) => {
  const { api } = cluster;
  const { phone, mail } = await connectChannels(cluster, team);
  await phone(mail, "ann@example.com", "Ann").write("Your colleague was rude", { subject: "Complaint" });
  await page.setViewportSize(LAPTOP);
  await signIn(page, cluster.url, team.agent, "/inbox/unassigned");
  const ticketId = await openRow(page, "Complaint");
  async function assign(caller, assignee) {
    const { revision } = (await caller("TicketService/GetTicket", { ticketId })).ticket;
    await caller("TicketService/UpdateTicket", { requestId: newId(), ticketId, revision, changes: { assignee } });
  }
  await assign(api, team.colleague);
  const { token } = await apiClient(cluster.url)("AuthService/SignIn", { name: team.agent, password: PASSWORD });
  await assign(apiClient(cluster.url, token), team.agent);
  await expect(page.getByText("Ben Okafor → Ada Lovelace")).toBeVisible();

  await button(page, "Actions for this email").click();
  await page.getByRole("menuitem", { name: "Redact" }).click();
  await page.getByLabel("Text to remove").fill("rude");
  await button(page.getByRole("dialog"), "Redact").click();
  await expect(page.getByText("Ask a supervisor to redact the message.")).toBeVisible();
  await expectAccessible(page, "redaction-refused");
});

test("a password leaves a live chat on both sides, and the chat goes on", async ({
  page,
  newPerson,
  cluster,
  team,
}) => {
  await page.setViewportSize(LAPTOP);
  await signIn(page, cluster.url, team.agent, "/inbox/mine");
  await goReady(page);
  const widget = await openWidget(await newPerson(), cluster, team.account);
  await send(widget, "I cannot sign in");
  await acceptOffer(page);
  await send(widget, "My password is Tr0ub4dor&3, is it wrong?");
  await select(message(page, "My password"), "Tr0ub4dor&3");
  await chooseFor(page, "My password", "Redact");
  const dialog = page.getByRole("dialog");
  await expect(dialog.getByLabel("Text to remove")).toHaveValue("Tr0ub4dor&3");
  await button(dialog, "Redact").click();
  await expect(dialog).toBeHidden();

  await expect(message(page, "My password is ███, is it wrong?")).toContainText("Redacted");
  await expect(page.locator("body")).not.toContainText("Tr0ub4dor");
  await expect(widgetTranscript(widget)).toContainText("My password is ███, is it wrong?");
  await send(widget, "Are you there?");
  await expect(message(page, "Are you there?")).toBeVisible();
  await expect(message(page, "My password")).toHaveCount(1);
  await expect(widgetTranscript(widget).locator(".message-text").filter({ hasText: "My password" })).toHaveCount(1);
  await message(page, "My password").hover();
  await expectAccessible(page, "redacted-chat");
  await page.setViewportSize(PHONE);
  await expectAccessible(page, "redacted-chat-phone");
});

test("an agent edits and deletes their own note, and no one else's", async ({ page, cluster }) => {
  await page.setViewportSize(LAPTOP);
  const { agent, ticketId, callAs } = await openMailThread(page, cluster);
  const note = (text) => ({ requestId: newId(), ticketId, comment: { text } });
  await callAs(agent, "TicketService/UpdateTicket", note("Ask the bnak"));
  await callAs(agent, "TicketService/UpdateTicket", note("Wrong ticket"));
  await cluster.api("TicketService/UpdateTicket", note("From the lead"));

  const dialog = page.getByRole("dialog");
  await chooseFor(page, "Ask the bnak", "Edit note");
  await dialog.getByLabel("Text").fill("Ask the bank");
  await expectAccessible(page, "edit-note");
  await button(dialog, "Save").click();
  await expect(message(page, "Ask the bank")).toContainText("Edited");
  await chooseFor(page, "Wrong ticket", "Delete note");
  await button(dialog, "Delete note").click();
  await expect(message(page, "This note was deleted.")).toBeVisible();
  await expect(transcript(page)).not.toContainText(/bnak|Wrong ticket/);

  await button(page, "Actions for this note").last().click();
  await expect(page.getByRole("menuitem")).toHaveText(["Redact…"]);
  await expectAccessible(page, "changed-notes");
  const { entries } = await cluster.api("TicketService/GetTicket", { ticketId });
  const { sequence } = entries.find(({ text }) => text === "From the lead");
  const deletion = callAs(agent, "TicketService/DeleteNote", { requestId: newId(), ticketId, sequence });
  await expect(deletion).rejects.toThrow(/only its author/);
});
