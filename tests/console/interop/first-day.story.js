// A support lead's first day. `tests/interop/first-day/run.sh` has run `antiphon start` in an empty directory.

import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { acceptOffer, goReady, reply, transcript } from "../support/desk.js";
import { PASSWORD, expect, railLink, test } from "../support/fixtures.js";
import { mailFrom, openRow, openView, rows } from "../support/inbox.js";
import { send } from "../support/widget.js";

const CUSTOMER = fileURLToPath(new URL("../../interop/first-day/customer.py", import.meta.url));
const { MAIL_DIRECTORY, MAIL_PORT, START_LOG } = process.env;
const FORMS_MAX = 8;
const SUBJECT = "Extra night on my invoice";
const SLOW = { timeout: 60_000 };

const input = (page, label) => page.getByLabel(label, { exact: true });
const button = (page, name) => page.getByRole("button", { name, exact: true });
const customer = (...words) => promisify(execFile)("python3", [CUSTOMER, ...words]);
const customersMail = async () => JSON.parse((await customer("read")).stdout);

/** Waits for the link that `antiphon start` prints. */
async function setupLink() {
  const find = async () => (await readFile(START_LOG, "utf8")).match(/(http\S+\/setup#\S+)\n/)?.[1];
  await expect.poll(find, SLOW).toBeDefined();
  return find();
}

/** Returns a list that gets the button's text for each form that the page submits. */
async function recordForms(page) {
  const forms = [];
  await page.exposeFunction("recordForm", (label) => forms.push(label));
  await page.addInitScript(() => {
    const record = ({ submitter }) => globalThis.recordForm(submitter?.textContent.trim());
    addEventListener("submit", record, { capture: true });
  });
  return forms;
}

/** Waits until Get started shows a step, with the number of finished ones. */
async function expectStep(page, title, done) {
  await expect(page.getByRole("heading", { name: title, exact: true })).toBeVisible(SLOW);
  await expect(page.getByRole("navigation", { name: "Setup steps" })).toContainText(`${done} of 5 done`);
}

async function createAdmin(page) {
  await page.goto(await setupLink());
  await input(page, "Your name").fill("Grace Miller");
  await input(page, "Company name").fill("Acme Travel");
  await input(page, "Email address").fill("li@x.test");
  await input(page, "Password").fill(PASSWORD);
  await button(page, "Create account").click();
}

async function connectEmail(page) {
  await expectStep(page, "Connect email", 0);
  await page.getByRole("radio", { name: "Other", exact: true }).check();
  // Nothing can suggest servers on loopback with these ports.
  await page.locator("summary", { hasText: "Server settings" }).click();
  await input(page, "Incoming mail server").fill("127.0.0.1");
  await input(page, "Incoming port").fill(String(Number(MAIL_PORT) + 1));
  await input(page, "Outgoing mail server").fill("127.0.0.1");
  await input(page, "Outgoing port").fill(String(Number(MAIL_PORT) + 3));
  await input(page, "Certificate file").fill(`${MAIL_DIRECTORY}/ca.pem`);
  await input(page, "The mail server is in our private network").check();
  await input(page, "Email address").fill("help@x.test");
  await input(page, "Password").fill("secret");
  await button(page, "Turn on email and continue").click();
}

async function inviteTeam(page) {
  await expectStep(page, "Invite your team", 1);
  await page.getByLabel("Email addresses").fill("bob@x.test");
  await button(page, "Invite").click();
  await expect(page.getByText("/welcome#")).toBeVisible();
  await button(page, "Continue").click();
}

async function setHours(page) {
  await expectStep(page, "Opening hours", 2);
  await button(page, "Always open").click();
  await button(page, "Save and continue").click();
}

/** Returns the widget, in a tab of its own. */
async function addChat(page) {
  await expectStep(page, "Add chat to your site", 3);
  await page.getByLabel("Company name").fill("Acme Travel");
  await page.getByLabel("Your site's address").fill("https://shop.example/");
  await button(page, "Turn on chat").click();
  await expectStep(page, "Add chat to your site", 4);
  const [widget] = await Promise.all([
    page.context().waitForEvent("page"),
    page.getByRole("link", { name: "Try the widget" }).click(),
  ]);
  await page.bringToFront();
  return widget;
}

async function answerMail(page) {
  await customer("send", SUBJECT, "My invoice lists four nights, but I stayed three.");
  await railLink(page, "Inbox").click();
  await openView(page, "Unassigned");
  await expect(rows(page)).toHaveText([/Ann Berg.*Extra night on my invoice/], SLOW);
  const ticketId = await openRow(page, SUBJECT);
  await expect(mailFrom(page, "Ann Berg")).toContainText("My invoice lists four nights, but I stayed three.");
  const mail = (text) => ({
    from: expect.stringMatching(/Acme Travel.*<help@x\.test>/),
    subject: `Re: ${SUBJECT}`,
    text: expect.stringMatching(text),
  });
  const acknowledgment = mail(new RegExp(`Hello Ann,.*${ticketId}`, "s"));
  await expect.poll(customersMail, SLOW).toEqual([acknowledgment]);

  await page.getByRole("textbox", { name: "Reply", exact: true }).click();
  await page.keyboard.type("We have refunded the fourth night.");
  await page.getByRole("button", { name: "Send and resolve" }).click();
  await expect.poll(customersMail, SLOW).toEqual([acknowledgment, mail(/We have refunded the fourth night\./)]);
}

async function answerChat(page, widget) {
  await widget.bringToFront();
  await send(widget, "Is this thing on?");
  await page.bringToFront();
  await goReady(page);
  await acceptOffer(page);
  await expect(transcript(page)).toContainText("Is this thing on?");
  await reply(page, "Loud and clear.");
  await expect(widget.getByRole("log")).toContainText("Loud and clear.");
}

test("a support lead gets from an empty directory to an answered mail and an answered chat", async ({ page }) => {
  test.slow();
  const forms = await recordForms(page);
  await createAdmin(page);
  await connectEmail(page);
  await inviteTeam(page);
  await setHours(page);
  const widget = await addChat(page);
  await answerMail(page);
  await answerChat(page, widget);
  expect(forms).toEqual(expect.arrayContaining(["Create account", "Turn on email and continue", "Turn on chat"]));
  expect(forms.length, forms.join(", ")).toBeLessThanOrEqual(FORMS_MAX);
});
