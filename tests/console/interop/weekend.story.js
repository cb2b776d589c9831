// Monday morning after a mail from Friday evening. `tests/interop/weekend/run.sh` has let the weekend pass.

import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { transcript } from "../support/desk.js";
import { expect, signIn, test } from "../support/fixtures.js";
import { bodyOf, mailFrom, openRow, openView, rows } from "../support/inbox.js";

const STEPS = fileURLToPath(new URL("../../interop/weekend/steps.py", import.meta.url));
const SUBJECT = "Extra night on my invoice";

test("a mail from Friday is answered on Monday, and the customer's reply reopens its ticket", async ({ page }) => {
  test.slow();
  await signIn(page, process.env.ANTIPHON_ADDR, "grace", "/inbox");
  await openView(page, "Unassigned");
  await expect(rows(page)).toHaveText([/Ann Berg.*Extra night on my invoice/]);
  const ticketId = await openRow(page, SUBJECT);
  await expect(mailFrom(page, "Ann Berg")).toContainText("My invoice lists four nights, but I stayed three.");

  await page.getByRole("textbox", { name: "Reply", exact: true }).click();
  await page.keyboard.type("Dear Ann,\nWe have refunded ");
  await page.keyboard.press("Control+b");
  await page.keyboard.type("144.00");
  await page.getByRole("button", { name: "Send and resolve" }).click();
  await expect(page.getByText(`${ticketId}: Resolved`)).toBeVisible();

  const mails = JSON.parse((await promisify(execFile)("python3", [STEPS, "answer"])).stdout);
  expect(mails).toMatchObject([
    {
      subject: `Re: ${SUBJECT}`,
      date: expect.stringMatching(/^Mon, /),
      received: expect.stringContaining("Mon, "),
      text: expect.stringMatching(/Dear Ann,\s+We have refunded\s.*144\.00.*Grace Miller.*My invoice/s),
      html: expect.stringContaining("<b>144.00</b>"),
    },
  ]);

  await openView(page, /^All\b/);
  await expect(rows(page)).toHaveText([/Could you send me a new invoice too\?/], { timeout: 60_000 });
  expect(await openRow(page, SUBJECT)).toBe(ticketId);
  await expect(page.getByRole("button", { name: "Ticket status: Open" })).toBeVisible();
  await expect(transcript(page)).toContainText("Status: Resolved → Open");
  // The reply is still unfolded from the first visit, until the page is loaded again.
  await page.reload();
  const sent = mailFrom(page, "Grace Miller");
  await expect(sent).toContainText("Sent");
  await sent.getByRole("button", { expanded: false }).click();
  await expect(bodyOf(sent).locator("b")).toHaveText("144.00");
});
