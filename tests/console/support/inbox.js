// Steps in the inbox's views, list and tickets. They expect the page's language to be English.

import { expect } from "@playwright/test";

/** Returns the link to a view. Its name ends with its count, unless that is zero. */
export const viewLink = (page, name) => page.getByRole("navigation", { name: "Views" }).getByRole("link", { name });

/** Returns the rows of the list. */
export const rows = (page) => page.locator(".list-row");

/** Returns the open ticket's header, timeline and composer. */
export const thread = (page) => page.getByRole("region", { name: "Conversation", exact: true });

/** Returns the mails from one sender in the timeline. */
export const mailFrom = (page, name) => page.getByRole("article", { name: `Email from ${name}` });

/** Returns the document with a mail's HTML. It runs no script, so nothing in it can be clicked. */
export const bodyOf = (mail) => mail.frameLocator("iframe").locator("main");

/** Moves the pointer off the list, whose rows hold still under it. */
export const leaveList = (page) => page.mouse.move(800, 200);

/** Opens a view, even one that is under "More". */
export async function openView(page, name) {
  const more = page.getByRole("navigation", { name: "Views" }).getByRole("button", { name: "More", expanded: false });
  if (await more.isVisible()) await more.click();
  await viewLink(page, name).click();
  await expect(viewLink(page, name)).toHaveAttribute("aria-current", "page");
}

/** Opens the row that has `text`, waits until its ticket has loaded, and returns the ticket's ID. */
export async function openRow(page, text) {
  const row = rows(page).filter({ hasText: text });
  const id = (await row.getByRole("checkbox").getAttribute("aria-label")).replace("Select ", "");
  await row.getByRole("link").click();
  await leaveList(page);
  await expect(thread(page).locator(".bar")).toContainText(id);
  return id;
}

/** Opens a menu, and chooses one of its items. */
export async function choose(page, menu, item) {
  await page.getByRole("button", { name: menu, exact: true }).click();
  await page
    .getByRole("menuitem", { name: item })
    .or(page.getByRole("menuitemradio", { name: item }))
    .click();
}
