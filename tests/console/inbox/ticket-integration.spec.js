// Tickets that another system creates, links and copies.

import { apiClient } from "../support/cluster.js";
import { acceptOffer, goReady, transcript } from "../support/desk.js";
import { expect, expectAccessible, newId, signIn } from "../support/fixtures.js";
import { mailFrom, openRow } from "../support/inbox.js";
import { receivedMail, test } from "../support/mail.js";

/** Returns a client of each site, all with one new API key. */
async function clientsOf(cluster) {
  const name = `shop-${newId().slice(0, 6)}`;
  const scopes = ["tickets:read", "tickets:write"];
  const { key } = await cluster.api("ApiKeyService/CreateApiKey", { requestId: newId(), name, scopes });
  const clients = Object.values(cluster.urls).map((url) => apiClient(url, key));
  for (const client of clients) await expect(() => client("TicketService/ListTickets", {})).toPass();
  return { name, clients };
}

test("a contact form's ticket is offered to an agent, who answers by email", async ({ page, cluster, team }) => {
  const { name, clients } = await clientsOf(cluster);
  await signIn(page, cluster.url, team.agent, "/inbox");
  await goReady(page);
  const externalId = `form-${newId().slice(0, 6)}`;
  const { ticket } = await clients[1]("TicketService/CreateTicket", {
    requestId: newId(),
    account: team.mail,
    customer: "ann@example.com",
    customerName: "Ann Berg",
    subject: "Order 17",
    customerMessage: { text: "Where is my parcel?" },
    externalId,
  });
  await acceptOffer(page);
  await expect(mailFrom(page, "Ann Berg")).toContainText("Where is my parcel?");
  await expect(mailFrom(page, "Ann Berg")).toContainText(new RegExp(`Recorded with the API key .?${name}`));
  await expect(page.getByRole("group", { name: "Details" })).toContainText(externalId);
  await expectAccessible(page, "inbox-contact-form");
  await page.getByRole("textbox", { name: "Reply", exact: true }).click();
  await page.keyboard.type("It arrives tomorrow.");
  await page.getByRole("button", { name: "Send and resolve", exact: true }).click();
  const mail = await receivedMail(team.mailbox("ann@example.com", "Ann Berg"), "It arrives tomorrow.");
  expect(mail.subject).toBe("Re: Order 17");
  const { entries } = await cluster.api("AuditService/ListAuditEntries", { principal: `key:${name}` });
  const details = entries.flatMap((entry) => entry.details);
  expect(details).toContainEqual({ name: "customer_message", value: ticket.ticketId });
});

test("the timeline names who has recorded a customer's words, and a new external ID", async ({
  page,
  cluster,
  team,
}) => {
  const { ticket } = await cluster.api("TicketService/CreateTicket", {
    requestId: newId(),
    account: team.account,
    customer: "ann",
    subject: "Order 17",
    customerMessage: { text: "Please refund it." },
  });
  const { ticketId } = ticket;
  await cluster.api("TicketService/UpdateTicket", { requestId: newId(), ticketId, externalId: `JIRA-${ticketId}` });
  await signIn(page, cluster.url, team.agent, "/inbox/unassigned");
  await openRow(page, "Order 17");
  await expect(transcript(page)).toContainText("Recorded ");
  await expect(transcript(page)).toContainText(`External ID: JIRA-${ticketId}`);
  await expectAccessible(page, "inbox-recorded-message");
});

test("three sites create one ticket for an external ID, and any of them lists it once", async ({ cluster }) => {
  const { clients } = await clientsOf(cluster);
  let cursor = "";
  async function changedIds(client, externalId) {
    const ids = new Set();
    for (let hasMore = true; hasMore; ) {
      const page = await client("TicketService/ListTicketChanges", { cursor });
      for (const { ticket } of page.changes) if (ticket?.externalId === externalId) ids.add(ticket.ticketId);
      cursor = page.nextCursor;
      hasMore = !!page.nextPageToken;
    }
    return [...ids];
  }
  const subject = "Lost bag";
  for (let round = 0; round < 5; round++) {
    const externalId = newId();
    const create = (account, site) =>
      clients[site]("TicketService/CreateTicket", {
        requestId: newId(),
        account,
        customer: newId(),
        subject,
        externalId,
      });
    const results = await Promise.allSettled(["web-de", "web-us", "web-cn"].map(create));
    const created = results.flatMap(({ value }) => value?.ticket.ticketId ?? []);
    expect(created).toHaveLength(1);
    for (const { reason } of results)
      if (reason) expect(reason.message).toContain(`${created[0]} has this external ID`);
    expect(await changedIds(clients[round % clients.length], externalId)).toEqual(created);
  }
});
