// Importing and exporting, against a development cluster.

import { readFile } from "node:fs/promises";

import { expect, expectAccessible, newId, signIn, test } from "./support/fixtures.js";

test("a mailbox file is tried, imported and then part of the export", async ({ page, cluster }) => {
  const button = (name) => page.getByRole("button", { name, exact: true });
  const customer = `${newId()}@example.com`;
  const separator = `From ${customer} ${new Date().toDateString()}`;
  const mails = [
    `${separator}\nFrom: ${customer}\nTo: help@old.example\nSubject: Refund\nMessage-ID: <1.${customer}>\n\nHello`,
    `${separator}\nFrom: help@old.example\nTo: ${customer}\nIn-Reply-To: <1.${customer}>\n\nDone`,
    `${separator}\nX-Gmail-Labels: Spam\nFrom: spam@example.com\n\nBuy`,
  ];
  await signIn(page, cluster.url, "admin", "/settings/import");
  await page.getByRole("radio", { name: "Mailbox file" }).check();
  const file = { name: "old.mbox", mimeType: "application/mbox", buffer: Buffer.from(mails.join("\n\n")) };
  await page.getByLabel("Choose a file").setInputFiles(file);
  await page.getByLabel("Addresses from which your team has written").fill("@old.example");
  await expectAccessible(page, "settings-import");

  await button("Start a dry run").click();
  await expect(page.getByText("nothing was added")).toBeVisible();
  await expect(page.getByRole("cell", { name: "the mail is spam" })).toBeVisible();
  await button("Start the import").click();
  await expect(page.getByText("The import is done.")).toBeVisible();
  await expect(
    page
      .getByRole("row", { name: /^Tickets/ })
      .getByRole("cell")
      .first(),
  ).toHaveText("1");
  await expectAccessible(page, "settings-import-done");

  await page.getByRole("link", { name: "Export", exact: true }).click();
  const download = page.waitForEvent("download");
  await button("Download everything").click();
  expect(await readFile(await (await download).path(), "utf8")).toContain(customer);
});
