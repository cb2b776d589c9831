// The search screen, against a development cluster.

import { acceptOffer, goReady } from "./support/desk.js";
import { HOSTILE, expect, expectAccessible, newId, signIn, test } from "./support/fixtures.js";

const group = (page, name) => page.getByRole("region", { name, exact: true });

async function search(page, text) {
  await page.getByRole("searchbox").fill(text);
  await page.keyboard.press("Enter");
}

test("one search finds articles, tickets, customers and conversations, within the user's access", async ({
  page,
  cluster,
  team,
  newPerson,
}) => {
  const { api, url } = cluster;
  const own = await team.openConversation(`我的行李遺失了 ${HOSTILE}`, "Yutong Chen");
  await signIn(page, url, team.agent, "/desk");
  await goReady(page);
  await acceptOffer(page);
  const other = await api("ConversationService/Open", {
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

  await page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Search" }).click();
  await expect(page.getByRole("searchbox")).toBeFocused();
  await expectAccessible(page, "search-start");
  await search(page, "行李遗失");
  await expect(group(page, "Articles").getByRole("link")).toContainText("行李遗失怎么办");
  await expect(group(page, "Customers").getByRole("link")).toContainText("Jürgen Müller");
  await expect(group(page, "Tickets")).toContainText("Nothing matches");
  await expect(group(page, "Conversations").getByRole("button")).toContainText("我的行李遺失了 <img");
  await search(page, "行李");
  await expect(group(page, "Tickets").getByRole("link")).toContainText("行李赔偿");
  await expect(group(page, "Conversations").getByRole("status")).toHaveText("1 found");
  await group(page, "Conversations").getByRole("button").click();
  await expect(page.getByRole("dialog").getByRole("log")).toContainText("我的行李遺失了");
  await expectAccessible(page, "search-transcript");

  const admin = await newPerson();
  await signIn(admin, url, "admin", "/search?q=行李");
  await expect(group(admin, "Conversations").getByRole("link")).toHaveCount(2);
  await expect(group(admin, "Tickets").getByRole("link")).toHaveAttribute("href", `/tickets/${ticket.ticketId}`);
  await expectAccessible(admin, "search-results");
  expect(await admin.locator("main > .content").evaluate((element) => element.scrollWidth - element.clientWidth)).toBe(
    0,
  );
  await search(admin, "mueller");
  await expect(group(admin, "Customers").getByRole("link")).toContainText("Müller");
  await search(admin, "Flug");
  await group(admin, "Conversations").getByRole("link", { name: "Flüge" }).click();
  await expect(admin).toHaveURL(new RegExp(`/conversations/${other.conversationId}`));
  await admin.goBack();
  await expect(admin.getByRole("searchbox")).toHaveValue("Flug");
});
