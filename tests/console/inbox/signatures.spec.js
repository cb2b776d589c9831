// A mailbox's signature and canned replies, from the settings to the customer.

import { textFile } from "../support/desk.js";
import { expect, expectAccessible, newId, signIn } from "../support/fixtures.js";
import { openRow } from "../support/inbox.js";
import { PICTURE, receivedMail, test, transfer } from "../support/mail.js";

const button = (scope, name) => scope.getByRole("button", { name, exact: true });
const textbox = (scope, name) => scope.getByRole("textbox", { name, exact: true });
const LAPTOP = { width: 1366, height: 657 };
const PHONE = { width: 390, height: 844 };

async function expectAccessibleAtBothSizes(page, name) {
  await page.setViewportSize(PHONE);
  await expectAccessible(page, `${name}-phone`);
  await page.setViewportSize(LAPTOP);
  await expectAccessible(page, name);
}

test("a mailbox's signature with a logo ends each mail, as the agent saw it", async ({
  page,
  newPerson,
  cluster,
  team,
}) => {
  const bob = team.mailbox("bob@example.com", "Roe, Bob");
  await bob.write("Where is my bag?", { subject: "Bag" });
  await signIn(page, cluster.urls.fra, team.agent, "/inbox/unassigned");
  const ticketId = await openRow(page, "Bag");
  await textbox(page, "Reply").click();
  const name = await page.locator(".composer .signature").innerText();

  const admin = await newPerson();
  await signIn(admin, cluster.urls.fra, "admin", `/settings/channels/${team.mail}/signature`);
  await textbox(admin, "Text").fill("{{agent.secret}}");
  await button(admin, "Save").click();
  await expect(admin.getByRole("alert")).toContainText("{{agent.secret}}");
  await textbox(admin, "Text").fill("Kind regards, ");
  await button(admin, "Agent’s name").click();
  await transfer(textbox(admin, "Text"), "paste", {
    "text/html": "<p><br><b>Acme</b> Travel</p>",
    "text/plain": "Acme",
  });
  const logo = { name: "acme.png", mimeType: "image/png", buffer: Buffer.from(PICTURE, "base64") };
  await admin.getByLabel("Choose an image").setInputFiles(logo);
  await expect(admin.getByRole("img", { name: "Logo" })).toHaveJSProperty("naturalWidth", 48);
  await button(admin, "Save").click();
  await expect(admin.getByText("No unsaved changes")).toBeVisible();
  await expectAccessibleAtBothSizes(admin, "mailbox-signature");

  const preview = page.locator(".composer .signature");
  await expect(preview).toContainText(`Kind regards, ${name}`);
  await expect(preview.getByRole("img", { name: "Logo" })).toHaveJSProperty("naturalWidth", 48);
  await textbox(page, "Reply").fill("It is in Lisbon.");
  await expectAccessibleAtBothSizes(page, "signature-preview");
  await button(page, "Send and resolve").click();
  const mail = await receivedMail(bob, "It is in Lisbon.");
  expect(mail.text.replaceAll("\u00a0", " ")).toMatch(new RegExp(`Lisbon\\.\\s+Kind regards, ${name}\\s+Acme Travel`));
  expect(mail.html).toMatch(/<b>Acme<\/b>.*<img [^>]*src="cid:[0-9a-f]{64}"/s);
  expect(mail.fileNames).toEqual(["logo.png"]);

  await test.step("a reply through the API is signed too", async () => {
    await cluster.api("TicketService/ReplyToTicket", { requestId: newId(), ticketId, text: "It arrives **today**." });
    const second = await receivedMail(bob, "It arrives");
    expect(second.html).toMatch(/<b>today<\/b>.*<b>Acme<\/b>/s);
    expect(second.fileNames).toEqual(["logo.png"]);
  });
});

test("a canned reply has formatting, files and the first name, in a mail and in a chat", async ({
  page,
  cluster,
  team,
}) => {
  await signIn(page, cluster.urls.fra, team.agent, "/settings/replies");
  await button(page, "Add a reply").click();
  const dialog = page.getByRole("dialog");
  await textbox(dialog, "Shortcut").fill("terms");
  await textbox(dialog, "Text").fill("Hello ");
  await button(dialog, "Customer’s first name").click();
  const markup = `, pay <s>90</s> <b>70</b>. <img alt="map" src="data:image/png;base64,${PICTURE}">`;
  await transfer(textbox(dialog, "Text"), "paste", { "text/html": markup, "text/plain": "pay" });
  await expect(textbox(dialog, "Text").locator("img")).toHaveJSProperty("naturalWidth", 48);
  await dialog.locator("input[type=file]:not([accept])").setInputFiles(textFile("terms.txt"));
  await expect(dialog.getByRole("list", { name: "Attached files" })).toContainText("terms.txt");
  await expectAccessibleAtBothSizes(page, "canned-reply-editor");
  await button(dialog, "Save").click();
  await expect(page.getByRole("row", { name: "/terms" })).toContainText("terms.txt");

  await test.step("editing it keeps its picture and its file", async () => {
    await page.reload();
    await page.getByRole("button", { name: "Actions for /terms" }).click();
    await page.getByRole("menuitem", { name: "Edit" }).click();
    await expect(textbox(dialog, "Text").locator("img")).toHaveJSProperty("naturalWidth", 48);
    await button(dialog, "Insert a link").click();
    await page.keyboard.type("https://a.test/terms");
    await page.keyboard.press("Enter");
    await expect(textbox(dialog, "Text").getByRole("link")).toHaveText("a.test/terms");
    await button(dialog, "Save").click();
    await expect(page.getByRole("row", { name: "/terms" })).toContainText("a.test/terms");
  });

  const address = `bob-${team.agent}@example.com`;
  const bob = team.mailbox(address, "Roe, Bob");
  const nameless = team.phone(team.wechat, "nameless", "");
  await bob.write("What do I owe?", { subject: "Invoice" });
  await nameless.write("How much is it?");
  await page.goto(`${cluster.urls.fra}/inbox/unassigned`);
  const reply = textbox(page, "Reply");
  async function insert(row) {
    await openRow(page, row);
    await reply.click();
    await page.keyboard.type("/terms");
    await page.getByRole("option", { name: "/terms" }).click();
    await expect(page.getByRole("list", { name: "Attached files" })).toContainText(/terms\.txt.*kB/);
    await expect(page.getByRole("progressbar")).toHaveCount(0);
  }
  await insert("Invoice");
  await expect(reply.locator("img")).toHaveJSProperty("naturalWidth", 48);
  await button(page, "Send and resolve").click();
  const mail = await receivedMail(bob, "Hello Bob, pay ~~90~~ 70.");
  expect(mail.html).toMatch(/<b>70<\/b>.*<img [^>]*src="cid:/s);
  expect(mail.fileNames.toSorted()).toEqual(["image.png", "terms.txt"]);

  await test.step("erasing a customer who got the files leaves them in the reply", async () => {
    const { customers } = await cluster.api("CustomerService/SearchCustomers", { query: address });
    const erasure = { requestId: newId(), customerId: customers[0].customerId, reason: "Asked for it" };
    await cluster.api("CustomerService/EraseCustomer", erasure);
  });

  await insert("How much is it?");
  await expect(reply).toHaveValue(/^Hello, pay ~~90~~ \*\*70\*\*\. .*a\.test\/terms$/);
  await reply.press("Enter");
  await nameless.expectToReceive("terms.txt");
  expect(await nameless.received()).toContain("image.png");
});
