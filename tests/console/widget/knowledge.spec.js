// The knowledge base: its screen, its tab on the desk, and the search in the widget.

import { createServer } from "node:http";
import { acceptOffer, goReady, reply } from "../support/desk.js";
import { HOSTILE, expect, expectAccessible, newId, signIn, test } from "../support/fixtures.js";
import { openWidget, transcript } from "../support/widget.js";

const PNG = Buffer.from(
  "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==",
  "base64",
);
const STEPS =
  "Most bags are found within **48 hours**.\n\n## What to do\n\n1. Report the bag at the airport.\n2. Keep your bag tag.\n\n> Keep your receipts.";

const button = (scope, name) => scope.getByRole("button", { name, exact: true });
const link = (scope, name) => scope.getByRole("link", { name, exact: true });
const field = (scope, name) => scope.getByLabel(name, { exact: true });
const overflows = (locator) => locator.evaluate((element) => element.scrollWidth > element.clientWidth);

/** Publishes a new article through the API, and returns it. */
async function publish({ api }, slug, content, language = "en") {
  const request = { requestId: newId(), slug, language, content, action: "ARTICLE_ACTION_PUBLISH" };
  return (await api("KnowledgeService/SaveArticle", request)).article;
}

/** Selects a dialog's main button, and waits until the dialog closes. */
async function confirm(page, name) {
  await button(page.getByRole("dialog"), name).click();
  await expect(page.getByRole("dialog")).toBeHidden();
}

test.afterEach(async ({ cluster: { api } }) => {
  for (const { articleId, revision } of (await api("KnowledgeService/ListArticles")).articles) {
    await api("KnowledgeService/DeleteArticle", { requestId: newId(), articleId, revision });
  }
});

test("the help center fits a phone, and a wide table scrolls by itself", async ({ page, cluster }) => {
  const columns = ["Destination", "Allowance", "Dimensions", "Surcharge", "Insurance"];
  const body = [columns, columns.map(() => "-"), columns].map((cells) => `|${cells.join("|")}|`).join("\n");
  await publish(cluster, "fees", { title: "Fees", body });
  await page.setViewportSize({ width: 320, height: 640 });
  await page.goto(`${cluster.url}/help/en/fees`);
  await expect(button(page, "Search")).toBeVisible();
  expect(await overflows(page.locator("html"))).toBe(false);
  expect(await overflows(page.getByRole("table"))).toBe(true);
});

test("an article deflects a question, and an unanswered one reaches the chat and the authors", async ({
  page,
  newPerson,
  cluster,
  team,
}) => {
  const requests = [];
  page.on("request", (request) => requests.push(request.url()));
  const count = (pattern) => requests.filter((url) => pattern.test(url)).length;
  const probe = page.waitForResponse(
    (response) => response.url().endsWith("/SearchHelp") && response.request().method() === "POST",
  );
  let widget = await openWidget(page, cluster, team.account, { appearance: { askName: true } });
  expect(await (await probe).json()).toEqual({ articles: [] });

  await publish(cluster, "lost-baggage", {
    title: "Report lost baggage",
    body: STEPS,
    questions: ["My suitcase did not arrive"],
  });
  await publish(cluster, "vouchers", {
    title: "Vouchers for a lost suitcase",
    body: "Offer at most €50.",
    internal: true,
  });
  await publish(cluster, "hostile", {
    title: HOSTILE,
    body: `${HOSTILE}\n\n[Click](javascript:alert(1)) ![x](https://evil.example/x.png) ${"W".repeat(300)}`,
  });
  await expect(widget.getByRole("searchbox")).toHaveCount(0);

  widget = await openWidget(page, cluster, team.account);
  const [search, results] = [
    widget.getByRole("searchbox", { name: "Search for an answer" }),
    widget.getByRole("list", { name: "Help articles" }),
  ];
  await results.getByRole("button", { name: /onerror/ }).click();
  await expect(widget.locator(".markup")).toContainText("WWW");
  await expect(widget.locator("article").locator("img, script, a[href^=javascript]")).toHaveCount(0);
  expect(await overflows(widget.getByRole("article"))).toBe(false);
  await button(widget, "Back").click();

  await test.step("the customer finds the answer and never opens a conversation", async () => {
    await search.fill("my suitcase did not arrive");
    await expect(results.getByRole("button")).toHaveText(["Report lost baggage"]);
    await expectAccessible(page, "knowledge-widget-search");
    await button(widget, "Report lost baggage").click();
    await expect(widget.getByRole("heading", { name: "Report lost baggage" })).toBeFocused();
    await expect(widget.getByRole("listitem")).toHaveText(["Report the bag at the airport.", "Keep your bag tag."]);
    expect(count(/CreateVisitorToken$/), "reading creates no visitor").toBe(0);
    await button(widget, "Yes").click();
    await expect(widget.getByText("Thank you for your feedback.")).toBeVisible();
    await expectAccessible(page, "knowledge-widget-article");
    await button(widget, "Back").click();
    await expect(button(widget, "Report lost baggage")).toBeFocused();
    expect(count(/ConversationService\/Open$/)).toBe(0);
  });

  await test.step("asking for help keeps the question, and does not skip the pre-chat form", async () => {
    await search.fill("zeppelin charter");
    await expect(widget.getByText("We found no article about this.")).toBeVisible();
    await search.press("Enter");
    await button(widget, "I still need help").click();
    await expect(widget.getByRole("textbox")).toBeFocused();
    await widget.getByRole("textbox").fill("Casey");
    await button(widget, "I still need help").click();
    await expect(widget.locator("textarea")).toHaveValue("zeppelin charter");
    await widget.locator("textarea").press("Enter");
    await expect(transcript(widget)).toContainText(/zeppelin charter\s*Delivered/);
  });

  await test.step("the admin sees the vote, and writes the missing article", async () => {
    const admin = await newPerson({ viewport: { width: 1280, height: 700 } });
    // A search box does not know the customer, so a query is listed only from its third time.
    const again = { account: team.account, query: "zeppelin charter", language: "en", submitted: true };
    await cluster.api("KnowledgeService/SearchHelp", again);
    await cluster.api("KnowledgeService/SearchHelp", again);
    await expect
      .poll(async () => (await cluster.api("KnowledgeService/ListFailedSearches")).groups)
      .toMatchObject([{ searches: [{ query: "zeppelin charter" }], count: 3 }]);
    await signIn(admin, cluster.url, "admin", "/knowledge");
    await expect(admin.getByRole("row", { name: /Report lost baggage/ })).toContainText("1 of 1");
    const rail = admin.getByRole("navigation", { name: "Main" });
    for (const entry of await rail.locator("a, button").all()) await expect(entry).toBeInViewport({ ratio: 1 });
    await expectAccessible(admin, "knowledge-list");
    await field(admin, "Visibility").selectOption("Internal");
    await expect(admin.getByRole("rowheader")).toHaveText(["Vouchers for a lost suitcase"]);
    await field(admin, "Visibility").selectOption("Public");
    await admin.getByRole("searchbox", { name: "Search articles" }).fill("suitcase");
    await expect(admin.getByRole("rowheader")).toHaveText(["Report lost baggage"]);

    await link(admin, "Unanswered searches").click();
    await expect(admin.getByRole("rowheader")).toHaveText(["zeppelin charter"]);
    await expectAccessible(admin, "knowledge-unanswered");
    await button(admin, "Answer").click();
    expect((await admin.getByRole("dialog").boundingBox()).width).toBeLessThan(800);
    await expectAccessible(admin, "knowledge-answer");
    await button(admin, "Write an article").click();
    await expect(field(admin, "Sample questions")).toHaveValue("zeppelin charter");
    await field(admin, "Text").fill("We fly only airplanes.");
    await button(admin, "Publish").click();
    await expect(admin.getByRole("article")).toContainText("We fly only airplanes.");
    expect((await cluster.api("KnowledgeService/ListFailedSearches")).groups).toEqual([]);
    await button(widget, "Back").click();
    await button(widget, "zeppelin charter").click();
    await button(widget, "I still need help").click();
    await expect(transcript(widget)).toBeVisible();
  });
});

test("a group of unanswered questions becomes sample questions, without personal data", async ({
  page,
  cluster,
  team,
}) => {
  for (const query of ["kitten carrier", "kitten carrier size", "kitten carrier for ann"]) {
    const search = { account: team.account, query, language: "en", submitted: true };
    for (let time = 0; time < 3; time++) await cluster.api("KnowledgeService/SearchHelp", search);
  }
  await expect
    .poll(async () => (await cluster.api("KnowledgeService/ListFailedSearches")).groups)
    .toContainEqual(expect.objectContaining({ count: 9 }));
  await publish(cluster, "pets", {
    title: "Kitten carrier rules",
    body: "A carrier of any size must fit under the seat.",
  });
  await signIn(page, cluster.url, "admin", "/knowledge/unanswered");
  const group = page.getByRole("row", { name: /kitten carrier/ });
  await expect(group).toContainText("Kitten carrier rules");
  await button(group, "Answer").click();
  await field(page, "Use “kitten carrier for ann”").uncheck();
  await field(page, "Wording of “kitten carrier size”").fill("How big may the carrier be?");
  await page.getByRole("dialog").getByRole("combobox").selectOption("Kitten carrier rules");
  await expectAccessible(page, "knowledge-answer-group");
  await confirm(page, "Add the questions");
  await expect(group.getByRole("rowheader")).toHaveText("kitten carrier for ann");
  const { groups } = await cluster.api("KnowledgeService/ListFailedSearches");
  const left = groups.flatMap(({ searches }) => searches.map(({ query }) => query));
  expect(left.filter((query) => query.startsWith("kitten"))).toEqual(["kitten carrier for ann"]);
  const { article, content } = await cluster.api("KnowledgeService/GetArticle", { articleId: "pets.en" });
  expect(article.state).toBe("ARTICLE_STATE_PUBLISHED");
  expect(content.questions.sort()).toEqual(["How big may the carrier be?", "kitten carrier"]);
});

test("a help site's pages become drafts", async ({ page, cluster }) => {
  const site = createServer(({ url, headers }, response) => {
    const entries = ["/help/returns", "/help/gone", "/blog/news"].map(
      (path) => `<url><loc>http://${headers.host}${path}</loc></url>`,
    );
    response.statusCode = url === "/help/gone" ? 404 : 200;
    const article = `<html lang="en"><nav>Site menu</nav><main><h1>Returns</h1><p>Within 30 days.</p></main>`;
    response.end(url === "/sitemap.xml" ? `<urlset>${entries.join("")}</urlset>` : article);
  }).unref();
  await new Promise((resolve) => site.listen(0, "127.0.0.1", resolve));
  await signIn(page, cluster.url, "admin", "/knowledge");
  await link(page, "Import a help site").click();
  await field(page, "Address of the sitemap").fill(`http://127.0.0.1:${site.address().port}`);
  await field(page, "Only pages under this path").fill("/help/");
  await field(page, "Allow a private host").check();
  await button(page, "Start the import").click();
  await expect(page.getByText("1 item was skipped or is incomplete")).toBeVisible();
  await link(page, "Review the drafts").click();
  await expect(page.getByRole("rowheader")).toHaveText(["Returns"]);
  await link(page, "Returns").click();
  await expect(page.getByRole("article")).toContainText("Within 30 days.");
  await expect(page.getByRole("article")).not.toContainText("Site menu");
  site.close();
});

test("an agent answers with articles and proposes one from the conversation", async ({ page, cluster, team }) => {
  const baggage = await publish(cluster, "baggage", {
    title: "Report lost baggage",
    body: STEPS,
    questions: ["My suitcase is lost"],
  });
  await publish(cluster, "goodwill", {
    title: "Vouchers for a lost suitcase",
    body: "Offer at most €50.",
    questions: ["My suitcase is lost again"],
    internal: true,
  });
  await signIn(page, cluster.url, team.agent, "/inbox");
  await goReady(page);
  const { conversationId, api: customer } = await team.openConversation("Can I bring my cello?");
  await acceptOffer(page);

  await test.step("suggestions follow the customer, and only a public article can be inserted", async () => {
    await page.getByRole("tab", { name: /^Articles/ }).click();
    const [panel, composer] = [
      page.getByRole("tabpanel", { name: "Articles" }),
      page.getByRole("textbox", { name: "Reply", exact: true }),
    ];
    await expect(panel).toContainText("No article matches the customer's latest messages.");
    await reply(page, "Yes, book a second seat.");
    await customer("ConversationService/Send", {
      requestId: newId(),
      conversationId,
      text: "Also, my suitcase is lost",
    });
    const internal = panel.getByRole("listitem").filter({ hasText: "Vouchers" });
    await expect(internal).toContainText("Internal");
    await expect(button(internal, "Insert link")).toHaveCount(0);
    await button(panel, "Insert link").click();
    await expect(composer).toHaveValue(/^Report lost baggage\nhttp:\S+\/help\/en\/baggage$/);
    await expectAccessible(page, "knowledge-desk");
    await internal.getByRole("button").click();
    await expect(panel).toContainText("Do not share it with customers.");
    await expect(panel.getByRole("button")).toHaveText(["Back"]);
    await button(panel, "Back").click();

    const content = { title: "Report lost baggage", body: "An unreviewed draft" };
    await cluster.api("KnowledgeService/SaveArticle", {
      requestId: newId(),
      articleId: baggage.articleId,
      revision: baggage.revision,
      content,
    });
    await composer.clear();
    await panel.getByRole("searchbox").fill("receipts");
    await expect(panel.getByRole("listitem")).toHaveCount(1);
    await button(panel, "Report lost baggage").click();
    await button(panel, "Insert text").click();
    await expect(composer).toHaveValue(/^Most bags are found within 48 hours\./);
    await button(panel, "Back").click();
    await button(panel, "Propose an article").click();
  });

  const text = field(page, "Text");
  await test.step("the proposal survives a reload, and gets an image", async () => {
    await expect(page.getByText("Remove names and other personal data")).toBeVisible();
    await expect(field(page, "Title")).toHaveValue("Can I bring my cello?");
    await expect(text).toHaveValue("Yes, book a second seat.");
    await text.fill("Book a second seat.\n\nIt costs €80.\n\nCall us first.");
    await page.reload();
    await expect(text).toHaveValue(/It costs €80/);
    await field(page, "Add an image").setInputFiles({ name: "notes.txt", mimeType: "text/plain", buffer: PNG });
    await expect(page.getByRole("alert")).toContainText("Choose a PNG");
    await text.press("Control+End");
    await field(page, "Add an image").setInputFiles({ name: "cello-case.png", mimeType: "image/png", buffer: PNG });
    await expect(
      page.getByRole("region", { name: "Preview" }).getByRole("img", { name: "cello case" }),
    ).toHaveJSProperty("naturalWidth", 1);
    await expectAccessible(page, "knowledge-editor");
    await button(page, "Submit for review").click();
    await expect(page.getByText("waiting for a supervisor's review")).toBeVisible();
    await expect(button(page, "Publish")).toHaveCount(0);
  });
});

test("a draft is reviewed, edited by two people and restored", async ({ page, newPerson, cluster, team }) => {
  const content = { title: "Can I bring my cello?", body: "Book a second seat.\n\nIt costs €80.\n\nCall us first." };
  await cluster.api("KnowledgeService/SaveArticle", {
    requestId: newId(),
    slug: "cello",
    language: "en",
    content,
    action: "ARTICLE_ACTION_SUBMIT",
  });
  const [sue, text] = [await newPerson(), field(page, "Text")];
  await test.step("the supervisor asks for changes, and cannot publish an unseen revision", async () => {
    await signIn(sue, cluster.url, team.supervisor, "/knowledge?state=ARTICLE_STATE_IN_REVIEW");
    await link(sue, "Can I bring my cello?").click();
    await button(sue, "Request changes").click();
    await field(sue, "What should the author change?").fill(HOSTILE);
    await confirm(sue, "Request changes");
    await signIn(page, cluster.url, team.agent, "/knowledge/cello.en");
    await expect(page.getByText("The reviewer asked for changes:")).toBeVisible();
    await button(page, "Submit for review").click();
    await expect(page.getByText("waiting for a supervisor's review")).toBeVisible();
    await button(sue, "Publish").click();
    await confirm(sue, "Publish");
    await expect(sue.getByText("your action was not applied")).toBeVisible();
    await expect(sue.getByText("waiting for a supervisor's review")).toBeVisible();
    await button(sue, "Publish").click();
    await confirm(sue, "Publish");
    await expect(link(sue, "Version 1")).toBeVisible();
  });

  await test.step("a conflict keeps both people's text", async () => {
    for (const person of [page, sue]) await link(person, "Edit").click();
    const original = await text.inputValue();
    await text.fill(original.replace("€80", "€90").replace("Book a second seat.", "Book an extra seat."));
    await field(sue, "Text").fill(original.replace("€80", "€95"));
    await field(sue, "Category").fill("Baggage");
    await button(sue, "Publish").click();
    await expect(link(sue, "Version 2")).toBeVisible();
    await button(page, "Save as draft").click();
    await expect(page.getByRole("alert")).toContainText(/Sue Tanaka changed this article.*€95/);
    await expect(text).toHaveValue(
      /^Book an extra seat\.\n\n<{7} Your text\nIt costs €90\.\n={7}\nIt costs €95\.\n>{7}/,
    );
    await expect(field(page, "Category")).toHaveValue("Baggage");
    await expectAccessible(page, "knowledge-conflict");
    await button(page, "Save as draft").click();
    await expect(page.getByRole("alert").last()).toContainText("delete the three marker lines");
    await text.fill((await text.inputValue()).replace(/<{7}.*>{7}[^\n]*/s, "It costs €95."));
    await button(page, "Save as draft").click();
    await expect(page.getByRole("region", { name: "Changes since version 2" }).locator("ins")).toHaveText([
      "Book an extra seat.",
    ]);
    await expectAccessible(page, "knowledge-article");
  });

  await test.step("an earlier version is restored, and the article is deleted under an author", async () => {
    await link(page, "Edit").click();
    await text.fill("My only copy");
    await link(sue, "Version 1").click();
    await button(sue, "Restore").click();
    await confirm(sue, "Restore");
    await expect(sue.getByText("Readers see version 2.")).toBeVisible();
    await expect(sue.getByRole("article")).toContainText("It costs €80.");
    await button(sue, "More actions").click();
    await sue.getByRole("menuitem", { name: "Delete the article" }).click();
    await confirm(sue, "Delete the article");
    await expect(sue.getByText("No articles yet")).toBeVisible();
    await button(page, "Save as draft").click();
    await expect(page.getByRole("alert")).toContainText("Another person deleted this article.");
    await button(page, "Save as draft").click();
    await expect(page.getByRole("article")).toContainText("My only copy");
  });
});
