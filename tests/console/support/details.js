// Steps in the details beside a ticket. They expect the page's language to be English.

import { expect } from "@playwright/test";

/** Returns the column with the details. */
export const details = (page) => page.getByRole("region", { name: "Details", exact: true });

/** Returns one of its sections. */
export const section = (page, title) => details(page).getByRole("group", { name: title, exact: true });

/** Shows the details, which a small window hides. */
export async function showDetails(page) {
  const toggle = page.getByRole("button", { name: "Customer details", exact: true });
  if ((await toggle.getAttribute("aria-expanded")) === "false") await toggle.click();
  await expect(details(page)).toBeVisible();
}

/** Unfolds sections, which then stay open for every ticket. */
export async function openSection(page, ...titles) {
  await showDetails(page);
  for (const title of titles) {
    const heading = section(page, title).getByRole("button").first();
    if ((await heading.getAttribute("aria-expanded")) === "false") await heading.click();
    await expect(heading).toHaveAttribute("aria-expanded", "true");
  }
}
