// Both sides of a live chat learn what happens: that it waits, new replies, the visitor's page, and why it has ended.

import { acceptOffer, goReady, reply } from "../support/desk.js";
import { expect, expectAccessible, signIn, test } from "../support/fixtures.js";
import { thread } from "../support/inbox.js";
import { button, textbox } from "../support/mail-desk.js";
import { logInAgent, openWidget, publishHostPage, send, transcript, widgetOf } from "../support/widget.js";

const wrapUp = (desk) => desk.getByRole("form", { name: "Wrap-up" });

test("a waiting chat changes the title on any screen while no one is ready", async ({ page, cluster, team }) => {
  await signIn(page, cluster.urls.fra, team.agent, "/team");
  // A background tab draws no frames.
  await page.evaluate(() => (window.requestAnimationFrame = () => 0));
  await expect(page).toHaveTitle(/^Team/);
  const { api, conversationId } = await team.openConversation();
  await expect(page).toHaveTitle(/^\(1\) Chat waiting · Team/);
  await api("ConversationService/Close", { requestId: "leave", conversationId });
  await expect(page).toHaveTitle(/^Team/);
});

test("a visitor who has scrolled up keeps their place, and sees that replies have come", async ({
  page,
  cluster,
  team,
}) => {
  const agent = await logInAgent(cluster, team, page);
  const widget = await openWidget(page, cluster, team.account);
  await send(widget, "Hello");
  await agent.accept();
  for (let step = 1; step <= 8; step++) await agent.reply(`Step ${step}\nof the\ninstructions`);
  await expect(transcript(widget).getByText("Step 8")).toBeInViewport();
  const second = transcript(widget).getByText("Step 2");
  await second.evaluate((row) => row.scrollIntoView({ block: "center" }));
  await expect(transcript(widget).getByText("Step 8")).not.toBeInViewport();
  const { y } = await second.boundingBox();

  await agent.reply("Wait,\ndo not do that.");
  await agent.reply("Do this instead.");
  await expect(button(widget, "2 unread messages")).toBeVisible();
  await expect(page).toHaveTitle("(2) 💬 Example shop");
  expect(Math.abs((await second.boundingBox()).y - y)).toBeLessThan(2);
  await expectAccessible(page, "widget-news");
  await page.setViewportSize({ width: 390, height: 844 });
  await expectAccessible(page, "widget-news-phone");
  await button(widget, "2 unread messages").click();
  await expect(transcript(widget).getByText("Do this instead.")).toBeInViewport();
  await expect(page).toHaveTitle("Example shop");
});

test("the agent sees the visitor's current page, and both sides why the chat has ended", async ({
  page: shop,
  newPerson,
  cluster,
  team,
}) => {
  const desk = await newPerson();
  await signIn(desk, cluster.urls.fra, team.agent, "/inbox");
  await goReady(desk);
  let widget = await openWidget(shop, cluster, team.account);
  await send(widget, "Where is my order?");
  await acceptOffer(desk);
  const details = desk.locator(".details-pane");
  await expect(details).toContainText(shop.url());

  await test.step("a new page and a single-page app's route are reported, with few writes", async () => {
    await shop.goto(await publishHostPage(cluster, team.account));
    widget = widgetOf(shop);
    await expect(details).toContainText(shop.url());
    let writes = 0;
    shop.on(
      "request",
      (request) => (writes += Number(request.method() === "POST" && /SetVisitorDetails/.test(request.url()))),
    );
    await shop.evaluate(async () => {
      for (let step = 0; step < 30; step++) {
        history.pushState(null, "", `/step-${step}`);
        document.title = `Step ${step}`;
        await new Promise(requestAnimationFrame);
      }
    });
    await expect(details).toContainText("/step-29");
    await shop.evaluate(() => history.pushState(null, "", "/app#/cart?token=secret"));
    await expect(details).toContainText("/app#/cart");
    await expect(details).not.toContainText("secret");
    expect(writes).toBeLessThan(6);
  });

  await test.step("resolving says so, and asks nothing again", async () => {
    await reply(desk, "It arrives today.");
    await expect(transcript(widget)).toContainText("It arrives today.");
    await button(thread(desk), "Resolve").click();
    await expect(wrapUp(desk)).toContainText(/You resolved this conversation\..*Outcome: Resolved/);
    await expect(wrapUp(desk).getByRole("radio")).toHaveCount(0);
    await expect(thread(desk)).not.toContainText("has left");
    await expect(details).toContainText("/app#/cart");
    if (process.env.SCREENSHOTS) await desk.screenshot({ path: "screenshots/wrap-up-resolved.png" });
    await desk.keyboard.press("Alt+z");
    await expect(transcript(widget)).toContainText("Ada Lovelace ended the chat at");
  });

  await test.step("after an undo, they go on in the ticket, without a survey", async () => {
    await expect(button(desk, "Ticket status: Open")).toBeVisible();
    await expect(wrapUp(desk)).toBeHidden();
    await expect(thread(desk)).not.toContainText("has left");
    await reply(desk, "Sorry, it arrives tomorrow.");
    await expect(transcript(widget)).toContainText("Sorry, it arrives tomorrow.");
    await expect(widget.getByRole("form", { name: /How was your chat/ })).toBeHidden();
    await expectAccessible(desk, "chat-undone");
  });

  await test.step("a chat that the customer ends says so, and asks for its outcome", async () => {
    await button(widget, "Start a new chat").click();
    await send(widget, "One more thing");
    await acceptOffer(desk);
    await button(widget, "End chat").click();
    await button(widget, "Yes, end it").click();
    await expect(transcript(widget)).toContainText("You ended the chat at");
    await expect(wrapUp(desk)).toContainText("The customer ended the conversation.");
    await expect(wrapUp(desk).getByRole("radio", { name: "Resolved" })).not.toBeChecked();
    await expect(textbox(desk, "Reply")).toBeHidden();
    await desk.setViewportSize({ width: 390, height: 844 });
    await expectAccessible(desk, "wrap-up-phone");
  });
});
