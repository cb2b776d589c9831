// One whole conversation between a customer's browser and an agent's, by keyboard alone.

import { transcript as deskTranscript } from "../support/desk.js";
import { PASSWORD, expect, test } from "../support/fixtures.js";
import { publishHostPage, transcript, widgetOf } from "../support/widget.js";

const button = (scope, name) => scope.getByRole("button", { name, exact: true });

/** Presses Tab until a control has the focus, which proves that the keyboard can reach it. */
async function tabTo(page, control, key = "Tab") {
  // In Firefox, only one window has the focus at a time.
  await page.bringToFront();
  await expect(control).toBeVisible();
  for (let presses = 0; presses < 60; presses++) {
    if (await control.evaluate((element) => element === document.activeElement && document.hasFocus())) return;
    await page.keyboard.press(key);
  }
  await expect(control).toBeFocused();
}

/** Types a line into a field that must already have the focus. */
async function enter(page, field, text) {
  await page.bringToFront();
  await expect(field).toBeFocused();
  await page.keyboard.type(`${text}\n`);
}

test("a customer and an agent complete a chat by keyboard alone @gate", async ({
  page: desk,
  newPerson,
  cluster,
  team,
  browserName,
}) => {
  const shop = await newPerson();
  const widget = widgetOf(shop);
  const [message, reply] = [
    widget.getByRole("textbox", { name: "Message" }),
    desk.getByRole("textbox", { name: "Reply", exact: true }),
  ];

  await test.step("the customer asks a question", async () => {
    await shop.goto(await publishHostPage(cluster, team.account, { appearance: { askName: true } }));
    await expect(button(widget, "Open chat")).toBeVisible();
    await shop.keyboard.press("Tab");
    await expect(button(widget, "Open chat")).toBeFocused();
    await shop.keyboard.press("Enter");
    await enter(shop, widget.getByLabel("Your name"), "Alex Rivera");
    await enter(shop, message, "Can I move my flight?");
    await expect(widget.getByText("Your place in line")).toBeVisible();
  });

  await test.step("the agent signs in and accepts", async () => {
    await desk.goto(`${cluster.url}/inbox`);
    await tabTo(desk, desk.getByLabel("User name"));
    await desk.keyboard.type(team.agent);
    await desk.keyboard.press("Tab");
    await enter(desk, desk.getByLabel("Password"), PASSWORD);
    await tabTo(desk, button(desk, "Start taking conversations"));
    await desk.keyboard.press("Enter");
    await expect(desk.getByRole("group", { name: "Offer from Alex Rivera" })).toBeVisible();
    await tabTo(desk, button(desk, "Accept"));
    await desk.keyboard.press("Enter");
    await expect(deskTranscript(desk)).toContainText("Can I move my flight?");
    await expect(transcript(widget)).toContainText("Ada Lovelace joined");
    await expect(widget.getByText("Read", { exact: true })).toBeVisible();
  });

  await test.step("each sees the other type and answer", async () => {
    await expect(reply).toBeFocused();
    await desk.keyboard.type("Of course.");
    await expect(widget.getByText("Ada Lovelace is typing")).toBeAttached();
    await enter(desk, reply, " To which day?");
    await expect(transcript(widget)).toContainText("Of course. To which day?");
    await shop.keyboard.type("Saturday");
    await expect(desk.getByText(/is typing/)).toBeAttached();
    await enter(shop, message, ", please.");
    await expect(deskTranscript(desk)).toContainText("Saturday, please.");
    await enter(desk, reply, "Done.");
    await expect(transcript(widget)).toContainText("Done.");
  });

  await test.step("the agent resolves, and the customer rates", async () => {
    await desk.keyboard.press("Alt+e");
    await expect(widget.getByRole("form", { name: "How was your chat with Ada Lovelace?" })).toBeVisible();
    // The customer can still reply, so the survey must not interrupt their typing.
    await shop.bringToFront();
    await expect(message).toBeFocused();
    // Going backward, Firefox enters a radio group at its first button, and Chromium at its last.
    const entersAtFirst = browserName === "firefox";
    await tabTo(shop, widget.getByRole("radio").nth(entersAtFirst ? 0 : -1), "Shift+Tab");
    if (entersAtFirst) await shop.keyboard.press("ArrowLeft");
    for (const key of ["ArrowLeft", "Tab"]) await shop.keyboard.press(key);
    await enter(shop, widget.getByLabel("Comment (optional)"), "Quick");
    await expect(widget.getByText("Thank you for your feedback.")).toBeVisible();
    await shop.keyboard.press("Escape");
    await expect(button(widget, "Open chat")).toBeFocused();
  });

  const conversationId = desk.url().split("/").at(-1);
  await tabTo(desk, button(desk, "Finish wrap-up"));
  await desk.keyboard.press("Enter");
  const stored = () => cluster.api("ConversationService/GetTranscript", { conversationId });
  await expect
    .poll(async () => (await stored()).conversation)
    .toMatchObject({
      state: "CONVERSATION_STATE_CLOSED",
      score: 4,
      ratingComment: "Quick",
      customerDisplayName: "Alex Rivera",
    });
  const texts = (await stored()).items.flatMap((item) => item.message?.text ?? []);
  expect(texts).toEqual(["Can I move my flight?", "Of course. To which day?", "Saturday, please.", "Done."]);
});
