// Printing a ticket.

import { expect, expectAccessible, newId, signIn, test } from "../support/fixtures.js";
import { choose, openRow } from "../support/inbox.js";
import { connectChannels } from "../support/simulator.js";

const PIXEL = "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mP8z8BQDwAEhQGAhKmMIQAAAABJRU5ErkJggg==";

/** Returns a long mail with a table, a picture, a file, hostile markup and the mail that it answers. */
function longMail() {
  const lines = Array.from({ length: 120 }, (_, at) => `<p>Line ${at + 1} of our complaint.</p>`);
  return `Authentication-Results: mx; dmarc=pass
From: Ann Berg <ann@example.com>
To: help@example.com
Subject: Our trip
Message-ID: <${newId()}@example.com>
In-Reply-To: <${newId()}@example.com>
Content-Type: multipart/mixed; boundary="part"

--part
Content-Type: text/html; charset=utf-8

<p>Pay <span style="text-decoration: line-through">90</span> <b>70</b>.</p>
<table border="1"><tr><th>Item</th><th>Price</th></tr><tr><td>Hotel</td><td>420</td></tr></table>
<img src="https://tracker.example/pixel.png" alt="Our room" onerror="alert(1)"><ul><li>No view</li></ul>
<p>My answer is <font color="#ff0000">in red</font>.</p><p dir="rtl">شكرا</p><img src="cid:view" alt="The view" width="80">
${lines.join("\n")}
<div>On Mon, 4 Jan 2027 at 16:41, Ben Okafor &lt;help@example.com&gt; wrote:</div>
<blockquote>Here is the invoice that you asked for.</blockquote>
--part
Content-Type: image/png; name="view.png"
Content-Disposition: inline; filename="view.png"
Content-ID: <view>
Content-Transfer-Encoding: base64

${PIXEL}
--part
Content-Type: text/csv; name="receipt.csv"
Content-Disposition: attachment; filename="receipt.csv"

nights,3
--part--
`.replaceAll("\n", "\r\n");
}

/** Returns the text that is on paper, and the number of pages. With SCREENSHOTS=1, it also saves the document. */
async function printed(page, name) {
  await page.emulateMedia({ media: "print" });
  const text = await page.locator("body").innerText();
  const pdf = await page.pdf({ format: "A4", path: process.env.SCREENSHOTS && `screenshots/${name}.pdf` });
  await page.emulateMedia({ media: null });
  return { text, pages: pdf.toString("latin1").match(/\/Type \/Page\b/g).length };
}

test("a long ticket is printed whole, with its notes only on request", async ({ page, cluster, team }) => {
  const { phone, mail } = await connectChannels(cluster, team);
  await phone(mail, "ann@example.com", "Ann Berg").write("", { raw: longMail() });
  await page.addInitScript(() => (window.print = () => (window.printCount = (window.printCount ?? 0) + 1)));
  await signIn(page, cluster.url, team.agent, "/inbox/unassigned");
  const ticketId = await openRow(page, "Our trip");
  await page.goto(`${cluster.url}/inbox/unassigned`);
  // The mail is now on an earlier page of the timeline.
  for (let number = 1; number <= 205; number++)
    await cluster.api("TicketService/UpdateTicket", {
      requestId: newId(),
      ticketId,
      comment: { text: `Secret ${number}.` },
    });
  await openRow(page, "Our trip");
  const dialog = page.getByRole("dialog", { name: `Print ${ticketId}` });
  async function confirm(count) {
    await dialog.getByRole("button", { name: "Print" }).click();
    await expect(dialog).toBeHidden();
    expect(await page.evaluate(() => window.printCount)).toBe(count);
  }

  await test.step("the browser's own menu cannot wait, and its copy says so", async () => {
    await page.evaluate(() => dispatchEvent(new Event("beforeprint")));
    expect((await printed(page, "print-browser")).text).toContain("For a complete one, choose Print");
  });

  await page.keyboard.press("ControlOrMeta+p");
  await expectAccessible(page, "print");
  await confirm(1);
  const plain = await printed(page, "print");
  expect(plain.text).toMatch(
    /Our trip.*ann@example.com.*Hotel\s+420.*Our room.*Line 120 of.*Here is the invoice.*receipt\.csv/s,
  );
  expect(plain.text).not.toMatch(/Secret|Inbox|Unassigned|For a complete one/);
  expect(plain.pages).toBeGreaterThan(2);
  await page.emulateMedia({ media: "print" });
  const sheet = page.locator(".print-sheet");
  await expect(sheet.getByText("90", { exact: true })).toHaveCSS("text-decoration-line", "line-through");
  await expect(sheet.getByText("in red")).toHaveCSS("color", "rgb(255, 0, 0)");
  await expect(sheet.getByText("شكرا")).toHaveCSS("direction", "rtl");
  await expect(sheet.getByAltText("The view")).toHaveJSProperty("naturalWidth", 1);
  await expect(sheet.getByAltText("The view")).toHaveCSS("width", "80px");
  await page.emulateMedia({ media: null });

  await choose(page, "More actions", "Print");
  await dialog.getByLabel("Include internal notes and history").check();
  await confirm(2);
  const internal = await printed(page, "print-internal");
  expect(internal.text).toMatch(/Priority Normal.*Do not give this copy.*Line 120 of.*Secret 1\..*Secret 205\./s);
  expect(internal.text.match(/Internal note · hidden from the customer/g)).toHaveLength(205);
});
