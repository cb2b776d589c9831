// The retention periods, against a development cluster.

import { expect, expectAccessible, signIn, test } from "../support/fixtures.js";

const press = (scope, name) => scope.getByRole("button", { name, exact: true }).click();

test("an admin confirms a shorter period, but not a longer one", async ({ page, cluster }) => {
  const ticketDays = async () => (await cluster.api("RetentionService/GetRetentionSettings")).settings.ticketDays ?? 0;
  const tickets = page.getByRole("region", { name: "Tickets and transcripts" });
  const dialog = page.getByRole("dialog");
  await signIn(page, cluster.url, "admin", "/settings/retention");
  await expect(tickets.getByLabel("Keep forever")).toBeChecked();
  await expect(page.getByRole("region", { name: /transcripts/i })).toHaveCount(1);
  await tickets.getByLabel("Keep forever").uncheck();
  await tickets.getByLabel("Days until deletion").fill("730");
  await expectAccessible(page, "retention");
  await press(page, "Save");
  await expect(dialog).toContainText("Tickets and transcripts (older than 730 days)");
  await expect(dialog).toContainText("Records to delete now (Tickets and transcripts): 0.");
  expect(await ticketDays()).toBe(0);
  await press(dialog, "Save and delete");
  await expect(dialog).toBeHidden();
  expect(await ticketDays()).toBe(730);

  await tickets.getByLabel("Keep forever").check();
  await press(page, "Save");
  await expect(page.getByText("No unsaved changes")).toBeVisible();
  expect(await ticketDays()).toBe(0);
});
