// The search screen, against a development cluster.

import { readFile } from "node:fs/promises";

import { extendRoutingConfig } from "../support/cluster.js";
import { acceptOffer, goReady, transcript } from "../support/desk.js";
import { HOSTILE, expect, expectAccessible, newId, signIn, test, typeInPalette } from "../support/fixtures.js";

const group = (page, name) => page.getByRole("region", { name, exact: true });

const tab = (page, name) => page.getByRole("tab", { name });

async function search(page, text) {
  await page.getByRole("searchbox").fill(text);
  await page.keyboard.press("Enter");
}

test("one search finds articles, customers, tickets and their messages, within the user's access", async ({
  page,
  cluster,
  team,
  newPerson,
}) => {
  const { api, url } = cluster;
  const own = await team.openConversation(`我的行李遺失了 ${HOSTILE}`, "Yutong Chen");
  await signIn(page, url, team.agent, "/inbox");
  await goReady(page);
  await acceptOffer(page);
  await api("ConversationService/Open", {
    requestId: newId(),
    account: "web-de",
    customer: "jm",
    displayName: HOSTILE,
    language: "de",
    text: `行李 ${"x".repeat(300)} Meine Flüge`,
  });
  const { ticket } = await api("TicketService/CreateTicket", {
    requestId: newId(),
    conversationId: own.conversationId,
    subject: `行李赔偿 ${HOSTILE}`,
  });
  const content = { title: "行李遗失怎么办", body: "请在机场柜台登记遗失的行李。", category: "行李" };
  await api("KnowledgeService/SaveArticle", {
    requestId: newId(),
    language: "zh-Hans",
    content,
    action: "ARTICLE_ACTION_PUBLISH",
  });
  const identities = [{ account: team.account, address: "jm" }];
  await api("CustomerService/CreateCustomer", {
    requestId: newId(),
    details: { name: "Jürgen Müller", tags: ["行李遺失"] },
    identities,
  });

  // A search screen shows what the index has at that moment.
  const found = async (query) => (await api("TicketService/ListTickets", { filter: { query } })).tickets;
  await expect.poll(() => found("行李")).toHaveLength(3);

  await typeInPalette(page, "Müller");
  await expect(page.getByRole("option", { name: /^Jürgen Müller/ })).toBeVisible();
  await expectAccessible(page, "palette");
  await page.keyboard.press("Escape");
  await typeInPalette(page, "");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("searchbox")).toBeFocused();
  await expectAccessible(page, "search-start");
  await search(page, "行李遗失");
  await tab(page, "Articles").click();
  await expect(group(page, "Articles").getByRole("link")).toContainText("行李遗失怎么办");
  await tab(page, "Customers").click();
  await expect(group(page, "Customers").getByRole("link")).toContainText("Jürgen Müller");
  await tab(page, "Tickets").click();
  await expect(group(page, "Tickets").getByRole("link")).toContainText("我的行李遺失了 <img");
  await expect(group(page, "Tickets").locator("mark").first()).toHaveText("行李遺失");
  await search(page, "行李");
  // The agent finds their chat's ticket and the claim, but nothing from the other queue.
  await expect(group(page, "Tickets").getByRole("link")).toHaveCount(2);
  await expect(group(page, "Tickets")).toContainText(/2 tickets.*行李赔偿/s);
  await group(page, "Tickets")
    .getByRole("link", { name: /^我的行李遺失了/ })
    .click();
  await expect(transcript(page)).toContainText("我的行李遺失了");

  const admin = await newPerson();
  await signIn(admin, url, "admin", "/search?q=行李");
  const tickets = group(admin, "Tickets").getByRole("link");
  await expect(tickets).toHaveCount(3);
  await expect(tickets.filter({ hasText: "行李赔偿" })).toHaveAttribute("href", `/inbox/all/${ticket.ticketId}`);
  await expectAccessible(admin, "search-results");
  const exporting = group(admin, "Tickets").getByRole("button", { name: "Download as CSV" });
  const [download] = await Promise.all([admin.waitForEvent("download"), exporting.click()]);
  expect(await readFile(await download.path(), "utf8")).toContain(`"${ticket.ticketId}","行李赔偿`);
  expect(await admin.locator("main > .scroll").evaluate((element) => element.scrollWidth - element.clientWidth)).toBe(
    0,
  );
  await search(admin, "mueller");
  await expect(tab(admin, "Customers")).toHaveText("Customers 1");
  await expect(group(admin, "Tickets")).toContainText("Nothing matches");
  await search(admin, "Flug");
  await expect(group(admin, "Tickets").locator("mark")).toHaveText(["Flüge"]);
  await group(admin, "Tickets").getByRole("link").click();
  await expect(transcript(admin)).toContainText("Meine Flüge");
  await admin.goBack();
  await expect(admin.getByRole("searchbox")).toHaveValue("Flug");
});

test("tickets are a full list that filters narrow, that Back restores, and that counts no private ticket", async ({
  page,
  cluster,
  team,
  newPerson,
}) => {
  const { api, url } = cluster;
  const word = `zeppelin${newId().slice(0, 6)}x`;
  async function create(at, changes = {}) {
    const { ticket } = await api("TicketService/CreateTicket", {
      requestId: newId(),
      account: team.account,
      customer: at === 7 ? "ines" : `customer-${at}`,
      subject: `Booking ${at}`,
      description: { text: `${"Some words. ".repeat(at)}<b>${word}</b> was refunded.`, public: at !== 39 },
    });
    const { ticketId, revision } = ticket;
    if (Object.keys(changes).length > 0)
      await api("TicketService/UpdateTicket", { requestId: newId(), ticketId, revision, changes });
    return ticketId;
  }
  const legal = `legal-${newId().slice(0, 6)}`;
  await extendRoutingConfig(api, `[queue.${legal}]\nprivate = true\nmembers = ["${team.colleague}"]\n`);
  const special = { 2: { status: "TICKET_STATUS_RESOLVED" }, 3: { assignee: team.colleague }, 4: { queue: legal } };
  const ids = [];
  for (let at = 0; at < 40; at++) ids.push(await create(at, special[at]));
  await api("TicketService/MergeTickets", { requestId: newId(), ticketId: ids[0], intoTicketId: ids[1] });
  const identities = [{ account: team.account, address: "ines" }];
  await api("CustomerService/GetCustomer", { identity: identities[0] }).catch(() =>
    api("CustomerService/CreateCustomer", { requestId: newId(), details: {}, identities }),
  );
  await expect.poll(async () => (await api("TicketService/SearchTickets", { query: word })).count).toBe("39");

  await page.setViewportSize({ width: 1366, height: 657 });
  await signIn(page, url, team.agent, "/inbox");
  await typeInPalette(page, `${word} refunds`);
  await page.getByRole("option", { name: /^All results/ }).click();
  const results = group(page, "Tickets");
  const hits = results.getByRole("link");
  await expect(results.getByRole("status")).toHaveText("38 tickets, newest first");
  await expect(hits).toHaveCount(25);
  await expect(hits.first()).toContainText(new RegExp(`Booking 39.*(New|Open).*\\d{4}.*Note.*<b>${word}</b>`, "s"));
  await expect(hits.first().locator("mark")).toHaveText([word, "refunded"]);
  await expectAccessible(page, "search-list");
  await page.getByRole("button", { name: "Show more" }).click();
  await expect(hits).toHaveCount(38);
  await hits.last().click();
  await expect(page.getByRole("heading", { name: "Booking 1", exact: true })).toBeVisible();
  await page.goBack();
  await expect(hits).toHaveCount(38);
  await expect(hits.last()).toBeFocused();
  await expect(hits.last()).toBeInViewport();

  // Each of these is beyond the first page of the whole list.
  const clear = page.getByRole("button", { name: "Clear filters" });
  await page.getByRole("combobox", { name: "Status" }).selectOption({ label: "Resolved" });
  await expect(hits).toHaveText([/^\s*Booking 2\s*Resolved/]);
  await clear.click();
  await page.getByRole("combobox", { name: "Assignee" }).selectOption(team.colleague);
  await expect(hits).toHaveText([/^\s*Booking 3\D.*Ben Okafor/s]);
  await clear.click();
  await page.getByLabel("Created until").fill("2020-01-01");
  await expect(results.getByRole("status")).toContainText("Nothing matches");
  await page.getByLabel("Created from").fill("2021-01-01");
  await expect(page.getByText("The first date is after the last.")).toBeVisible();
  await page.getByLabel("Created until").fill("2099-01-01");
  await expect(results.getByRole("status")).toContainText("38 tickets");
  await page.setViewportSize({ width: 390, height: 844 });
  await expectAccessible(page, "search-list-phone");

  const admin = await newPerson();
  await signIn(admin, url, "admin", "/search");
  await admin.getByRole("button", { name: "Customer Any" }).click();
  await admin.getByRole("dialog").getByRole("searchbox").fill("ines");
  await expectAccessible(admin, "search-customer");
  await admin.getByRole("dialog").getByRole("button", { name: /ines/ }).click();
  await expect(group(admin, "Tickets").getByRole("link")).toHaveText([/^\s*Booking 7\D/]);
});
