// A conversation survives the outage of its channel, from the customer's first message to the failback.

import { acceptOffer, attach, goReady, message, reply, textFile, transcript } from "../support/desk.js";
import { expect, expectAccessible, signIn, test } from "../support/fixtures.js";
import { bodyOf, mailFrom } from "../support/inbox.js";
import { connectChannels } from "../support/simulator.js";

test("a WeChat conversation continues by email during an outage, and returns @gate", async ({
  page,
  cluster,
  team,
}) => {
  const channels = await connectChannels(cluster, team);
  const { messenger, mailbox } = await channels.createCustomer();
  await signIn(page, cluster.url, team.agent, "/inbox");
  await goReady(page);

  await messenger.write("Where is my boarding pass?");
  await acceptOffer(page);
  const channel = page.getByRole("group", { name: "Channel" });
  await expect(transcript(page)).toContainText("Where is my boarding pass?");
  await expect(page.getByRole("link", { name: /Li Wei.*WeChat/ })).toBeVisible();
  await expect(channel).toHaveText(/WeChat working 47 hr to reply 5 replies left/);

  await attach(page, textFile("boarding-pass.txt"));
  await reply(page, "Here it is.");
  await messenger.expectToReceive("Here it is.\nboarding-pass.txt");
  await expect(message(page, "Here it is.")).toContainText(/boarding-pass\.txt.*Sent/);
  await expect(channel).toContainText("3 replies left");

  // The reply is written before the cluster knows about the outage.
  await channels.setOutage(channels.wechat, true);
  await reply(page, "Your gate is B12.");
  await expect(transcript(page)).toContainText("WeChat is unavailable. The conversation continues by email.");
  await expect(channel).toHaveText("Email working");
  await mailbox.expectToReceive("Your gate is B12.");

  // A customer who has not answered on the fallback returns.
  await channels.setOutage(channels.wechat, false);
  await expectAccessible(page, "desk-channel-failover");
  await expect(transcript(page)).toContainText("WeChat is back. The conversation continues on WeChat.");
  await reply(page, "Have a good flight.");
  await messenger.expectToReceive("Have a good flight.");
  expect(await messenger.received()).not.toContain("B12");
  expect(await mailbox.received()).not.toContain("good flight");

  await mailbox.write("Thank you!\n> Your gate is B12.");
  const answer = mailFrom(page, "Li Wei");
  await expect(bodyOf(answer).getByText("Thank you!")).toBeVisible();
  await expect(bodyOf(answer).getByText("B12")).toBeHidden();
  await answer.getByRole("button", { name: "Show quoted history" }).click();
  await expect(bodyOf(answer).getByText("Your gate is B12.")).toBeVisible();
});
