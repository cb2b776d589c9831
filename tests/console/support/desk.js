// Steps at the agent desk that several tests share. They expect the page's language to be English.

import { expect } from "@playwright/test";

/** Returns the open conversation's transcript. */
export const transcript = (page) => page.getByRole("log", { name: "Transcript" });

/** Sets the agent's status to ready. */
export async function goReady(page) {
  await page.getByRole("button", { name: /^Status:/ }).click();
  await page.getByRole("menuitemradio", { name: "Ready", exact: true }).click();
  await expect(page.getByRole("button", { name: "Status: Ready" })).toBeVisible();
}

/** Waits for an offer, accepts it, and waits until its conversation is open. */
export async function acceptOffer(page) {
  const offer = page.getByRole("group", { name: /^Offer from/ }).first();
  const id = await offer.getAttribute("data-conversation");
  await offer.getByRole("button", { name: "Accept" }).click();
  await expect(page).toHaveURL(new RegExp(`/desk/${id}$`));
  await expect(page.getByRole("button", { name: "Resolve", exact: true })).toBeVisible();
}

/** Sends a reply. It appears in the transcript immediately, before the cluster confirms it. */
export async function reply(page, text) {
  const composer = page.getByRole("textbox", { name: "Reply", exact: true });
  await composer.fill(text);
  await composer.press("Enter");
  await expect(composer).toHaveValue("");
}
