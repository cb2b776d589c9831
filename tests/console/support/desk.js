// Steps in an agent's chats that several tests share. They expect the page's language to be English.

import { expect } from "@playwright/test";

/** Returns the inbox's timeline, or the transcript of a conversation that is monitored. */
export const transcript = (page) => page.getByRole("log", { name: /^(Timeline|Transcript)$/ });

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
  await expect(page).toHaveURL(new RegExp(`/inbox/mine/${id}$`));
  await expect(page.getByRole("button", { name: "Resolve", exact: true })).toBeVisible();
}

/** Sends a reply. It appears in the transcript immediately, before the cluster confirms it. */
export async function reply(page, text) {
  const composer = page.getByRole("textbox", { name: "Reply", exact: true });
  await composer.fill(text);
  await composer.press("Enter");
  await expect(composer).toHaveValue("");
}

/** Returns the transcript's message that contains `text`, with its files and its status. */
export const message = (page, text) => transcript(page).locator(".bubble").filter({ hasText: text });

/** Returns a text file for `attach`. */
export const textFile = (name, text = name) => ({ name, mimeType: "text/plain", buffer: Buffer.from(text) });

/** Opens the composer, which is one line until it is used. */
export async function openComposer(page) {
  await page.locator(".composer .composer-text").waitFor();
  const idle = page.locator(".composer.is-idle .composer-text");
  if (await idle.isVisible()) await idle.click();
}

/** Chooses files with the composer's button. */
export async function chooseFiles(page, files) {
  await openComposer(page);
  const [chooser] = await Promise.all([
    page.waitForEvent("filechooser"),
    page.getByRole("button", { name: "Attach files" }).click(),
  ]);
  await chooser.setFiles(files);
}

/** Adds a file to the reply, and waits until it is uploaded. */
export async function attach(page, file) {
  await chooseFiles(page, [file]);
  await expect(
    page.getByRole("list", { name: "Attached files" }).getByRole("listitem").filter({ hasText: file.name }),
  ).toContainText(/\d [kM]B/);
}
