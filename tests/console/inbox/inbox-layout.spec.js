// The room that a mail gets, where the timeline opens and stays, and the folded details.

import { acceptOffer, goReady, transcript } from "../support/desk.js";
import { details, openSection, section, showDetails } from "../support/details.js";
import { createTeam, expect, expectAccessible, newId, signIn, test } from "../support/fixtures.js";
import { bodyOf, mailFrom, openRow, rows, thread, viewLink } from "../support/inbox.js";
import { connectChannels } from "../support/simulator.js";

test.use({ viewport: { width: 1366, height: 657 } });

const button = (scope, name) => scope.getByRole("button", { name, exact: true });
const frames = (page) =>
  page.evaluate(() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))));

/** Returns the HTML of a mail that is several screens long. */
function longMail(opening) {
  const lines = Array.from({ length: 70 }, (_, at) => `<p>${opening} Line ${at + 1} of what happened on our trip.</p>`);
  return `${lines.join("")}<p>Kind regards</p>`;
}

async function openMailbox(page, cluster) {
  const team = await createTeam(cluster, { queueOptions: "" });
  const { phone, mail } = await connectChannels(cluster, team);
  await signIn(page, cluster.url, team.agent, "/inbox/unassigned");
  return phone(mail, "ann@example.com", "Ann Berg");
}

/** Returns how far below the top of the timeline an element starts. */
async function offsetOf(page, element) {
  const [own, log] = await Promise.all([element.boundingBox(), transcript(page).boundingBox()]);
  return Math.round(own.y - log.y);
}

/** Returns the share of the window in which the mail's own document is visible. */
function visibleShare(mail) {
  return mail.locator("iframe").evaluate((frame) => {
    const [own, log] = [frame, frame.closest("[role=log]")].map((element) => element.getBoundingClientRect());
    const padding = Number.parseFloat(getComputedStyle(frame).paddingTop);
    const height = Math.min(own.bottom - padding, log.bottom, innerHeight) - Math.max(own.top + padding, log.top);
    return (frame.contentWindow.innerWidth * height) / (innerWidth * innerHeight);
  });
}

test("a mail gets at least 40% of a small screen, and the columns remember a choice", async ({ page, cluster }) => {
  const ann = await openMailbox(page, cluster);
  await ann.write("Hello", { subject: "Our trip", html: longMail("First.") });
  await openRow(page, "Our trip");
  const mail = mailFrom(page, "Ann Berg");
  await expect(bodyOf(mail)).toContainText("Kind regards");
  await expectAccessible(page, "layout-mail");
  for (const [width, height, least] of [
    [1280, 720, 0.42],
    [1536, 730, 0.42],
    [1440, 900, 0.4],
    [1470, 830, 0.4],
    [1728, 990, 0.4],
    [1920, 950, 0.4],
    [1024, 768, 0.4],
    [390, 844, 0.5],
    [1366, 657, 0.44],
  ]) {
    await page.setViewportSize({ width, height });
    await expect.poll(() => visibleShare(mail), `${width} by ${height}`).toBeGreaterThan(least);
    await expect(mail.locator("header")).toBeInViewport({ ratio: 1 });
    if (process.env.SCREENSHOTS) await page.screenshot({ path: `screenshots/layout-${width}.png` });
  }

  await expect(viewLink(page, "Unassigned")).toBeInViewport();
  await expect(details(page)).toBeHidden();
  await button(page, "Expand the views").click();
  await showDetails(page);
  await page.reload();
  await expect(details(page)).toBeVisible();
  await expectAccessible(page, "layout-expanded");
  await button(page, "Collapse the views").click();
  await page.setViewportSize({ width: 1920, height: 1080 });
  await expect(button(page, "Expand the views")).toBeVisible();
});

test("a thread opens at its first unread mail, and news does not move the reader", async ({ page, cluster }) => {
  const ann = await openMailbox(page, cluster);
  await ann.write("First", { subject: "Our trip", html: longMail("First.") });
  await expect(rows(page)).toHaveCount(1);
  await ann.write("Second", { html: longMail("Second.") });
  await expect(rows(page)).toContainText("Second");
  await openRow(page, "Our trip");
  const mails = mailFrom(page, "Ann Berg");
  await expect(bodyOf(mails.nth(1))).toContainText("Kind regards");
  await expect(mails.first().locator("header")).toBeInViewport({ ratio: 1 });

  await transcript(page).evaluate((log) => (log.scrollTop += 300));
  const before = await offsetOf(page, mails.first());
  await ann.write("Third", { html: longMail("Third.") });
  await expect(bodyOf(mails.nth(2))).toContainText("Kind regards");
  await frames(page);
  expect(await offsetOf(page, mails.first())).toBe(before);

  // The first mail has been read, and it grows above the second while the ticket opens.
  await expect(thread(page)).toContainText("2 new messages");
  await page.reload();
  await expect(bodyOf(mails.first())).toContainText("Kind regards");
  await expect.poll(() => offsetOf(page, mails.nth(1))).toBe(8);
  await page.setViewportSize({ width: 390, height: 844 });
  await expect.poll(() => offsetOf(page, mails.nth(1))).toBe(8);

  await expect(thread(page)).toContainText("1 new message");
  await mails.nth(2).evaluate((mail) => mail.scrollIntoView());
  await expect(thread(page)).not.toContainText("new message");
  await page.reload();
  await expect(bodyOf(mails.nth(2))).toContainText("Kind regards");
  await expect.poll(() => offsetOf(page, mails.nth(2))).toBe(8);
});

test("earlier entries and new ones leave the reader's place alone", async ({ page, cluster, team }) => {
  const request = { requestId: newId(), account: team.account, customer: "ann", subject: "Long story" };
  const { ticketId } = (await cluster.api("TicketService/CreateTicket", request)).ticket;
  const note = (text) => cluster.api("TicketService/UpdateTicket", { requestId: newId(), ticketId, comment: { text } });
  for (let number = 1; number <= 215; number++) await note(`Note ${number}.`);
  await signIn(page, cluster.url, team.agent, `/inbox/all/${ticketId}`);
  const noteOf = (number) => transcript(page).getByText(`Note ${number}.`, { exact: true });
  await expect(noteOf(215)).toBeInViewport();

  /** Scrolls to the top, and checks that a note stays where it is. */
  async function expectToStay(number, change, added) {
    await transcript(page).evaluate((log) => (log.scrollTop = 0));
    await frames(page);
    const before = await offsetOf(page, noteOf(number));
    await change();
    await expect(noteOf(added)).toBeAttached();
    await frames(page);
    // A log scrolls by whole pixels, and its rows do not.
    expect(Math.abs((await offsetOf(page, noteOf(number))) - before)).toBeLessThanOrEqual(1);
  }
  await expectToStay(66, () => button(page, "Show earlier messages").click(), 16);
  await expectToStay(16, () => button(page, "Show earlier entries").click(), 1);
  await expectToStay(1, () => note("Note 216."), 216);
});

test("a live chat is followed, and its details fit a laptop", async ({ page, cluster, team }) => {
  await signIn(page, cluster.url, team.agent, "/inbox");
  await goReady(page);
  const { conversationId, api } = await team.openConversation("Hello", "Casey Customer");
  const say = (text) => api("ConversationService/Send", { requestId: newId(), conversationId, text });
  await acceptOffer(page);
  await expect(section(page, "Followers")).toBeInViewport({ ratio: 1 });
  await expect(details(page).getByRole("heading").first()).toHaveText("Casey Customer");
  await expect(page.getByText("1 of 4 chats")).toBeInViewport({ ratio: 1 });
  expect((await page.getByText("1 of 4 chats").boundingBox()).height).toBeGreaterThan(10);
  await expectAccessible(page, "layout-details");

  await say("A long list:\n".repeat(19));
  await say("And more:\n".repeat(19));
  await say("That is all.");
  await expect(transcript(page).getByText("That is all.")).toBeInViewport();
  await transcript(page).evaluate((log) => (log.scrollTop = 0));
  await say("Are you there?");
  await expect(transcript(page)).toContainText("Are you there?");
  await expect(transcript(page).getByText("Hello", { exact: true })).toBeInViewport();
  await transcript(page).evaluate((log) => (log.scrollTop = log.scrollHeight));
  await say("Still waiting:\n".repeat(19));
  await say("Goodbye.");
  await expect(transcript(page).getByText("Goodbye.")).toBeInViewport();
});

test("a folded section reads nothing, is remembered, and hides nothing urgent", async ({ page, cluster, team }) => {
  const create = async (subject) => {
    const request = { requestId: newId(), account: team.account, customer: "lea", customerName: "Lea Roth", subject };
    return (await cluster.api("TicketService/CreateTicket", request)).ticket.ticketId;
  };
  const identities = [{ account: team.account, address: "lea" }];
  await cluster.api("CustomerService/CreateCustomer", {
    requestId: newId(),
    details: { name: "Lea Roth" },
    identities,
  });
  await create("Lost bag");
  const ticketId = await create("Wrong seat");
  const reads = [];
  page.on("request", (request) => reads.push(request.url().split("/").at(-1)));
  await signIn(page, cluster.url, team.supervisor, `/inbox/all/${ticketId}`);
  await expect(section(page, "Tickets")).toContainText("1 unresolved");
  await expect(section(page, "Followers")).toBeInViewport({ ratio: 1 });
  expect(reads.filter((name) => ["ListTickets", "ListCustomerConversations", "GetCrmRecords"].includes(name))).toEqual(
    [],
  );

  await openSection(page, "Tickets");
  await page.reload();
  await expect(section(page, "Tickets")).toContainText("Lost bag");
  const compensation = { requestId: newId(), ticketId, amountMinor: 900_000, reason: "Voucher" };
  await cluster.api("TicketService/RequestCompensation", compensation);
  await expect(button(details(page), "Approve")).toBeVisible();
  await openSection(page, "Deadlines", "Profile");
  await expectAccessible(page, "layout-sections");
  await button(page, "Customer details").click();
  await expect(thread(page).locator(".bar")).toContainText("Awaiting approval");
  await page.setViewportSize({ width: 390, height: 844 });
  await showDetails(page);
  await expectAccessible(page, "layout-details-phone");
});
