// Coaching: training that raises a skill, limits, and who sees which scorecard.

import { expect, expectAccessible, signIn, test } from "../support/fixtures.js";

const button = (scope, name) => scope.getByRole("button", { name, exact: true });
const tab = (page, name) => page.getByRole("tab", { name, exact: true }).click();

test("training raises a skill after confirmation, and a supervisor sets limits", async ({
  page,
  cluster,
  team,
  newPerson,
}) => {
  const sue = await newPerson();
  const [title, dialog] = [`Refunds ${team.team}`, sue.getByRole("dialog")];
  const row = (person) => person.getByRole("row", { name: title });
  await signIn(sue, cluster.url, team.supervisor, "/coaching?tab=training");
  await button(sue, "Assign training").click();
  await dialog.getByLabel("Agent").selectOption(team.agent);
  await dialog.getByLabel("Topic").fill(title);
  await dialog.getByLabel("Raises skill").selectOption("account");
  await button(dialog, "Assign training").click();
  await expect(row(sue)).toContainText("Account, level 3");

  await signIn(page, cluster.url, team.agent, "/coaching?tab=training");
  await expect(page.getByRole("row")).toHaveCount(2);
  await button(row(page), "Mark as done").click();
  await expect(row(page)).toContainText("Awaiting confirmation");
  await sue.reload();
  await expect(row(sue)).toContainText("Awaiting confirmation");
  await expectAccessible(sue, "coaching-training");
  await button(row(sue), "Confirm").click();
  await expect(row(sue)).toContainText("Completed");

  await tab(sue, "Limits");
  await button(sue, "Actions for Ada Lovelace").click();
  await sue.getByRole("menuitem", { name: "Edit limits" }).click();
  await dialog.getByLabel("Conversations per day").fill("40");
  await expectAccessible(sue, "coaching-limits");
  await button(dialog, "Save").click();
  await expect(dialog).toBeHidden();
  await tab(page, "Limits");
  await expect(page.getByRole("row", { name: "Ada Lovelace" })).toContainText(/40.*Account, level 3/);
});

test("an admin changes a weight and exports the scorecards", async ({ page, cluster }) => {
  await signIn(page, cluster.url, "admin", "/coaching?tab=goals");
  await page.getByLabel("Adherence: weight").fill("15");
  await expectAccessible(page, "coaching-goals");
  await button(page, "Save").click();
  await expect(page.getByText("Saved.", { exact: true })).toBeVisible();
  await tab(page, "Scorecards");
  const download = page.waitForEvent("download");
  await button(page, "Export CSV").click();
  expect((await download).suggestedFilename()).toMatch(/^scorecards-\d{4}-\d\d\.csv$/);
  await expectAccessible(page, "coaching-scorecards");
});
