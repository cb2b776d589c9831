// What a signed-in customer sees once they have used up their daily budget.

import { createTeam, expect, newId, test } from "../support/fixtures.js";
import { identitySigner, openWidget, send } from "../support/widget.js";

test("a customer over their budget is told so, and keeps their text", async ({ page, cluster }) => {
  const team = await createTeam(cluster);
  const jwt = await identitySigner(cluster, team.account);
  const widget = await openWidget(page, cluster, team.account, { identity: jwt("Jo") });
  await send(widget, "Hello");
  await expect(widget.getByText("Your place in line")).toBeVisible();

  // A write counts even if it is refused later, so these need no conversation. Each node has its own budgets, and the
  // widget calls the site of its account.
  const visit = { account: team.account, identityJwt: jwt("Jo") };
  const { token } = await cluster.api("AuthService/CreateVisitorToken", visit);
  const write = async () => {
    const response = await page.request.post(`${cluster.urls.fra}/antiphon.api.v1.ConversationService/Send`, {
      headers: { authorization: `Bearer ${token}` },
      data: { requestId: newId(), conversationId: "c1-999999", text: "a".repeat(60_000) },
    });
    return (await response.json()).metadata?.per;
  };
  await expect.poll(write, { intervals: [50], timeout: 60_000 }).toBe("customer");

  const text = "b".repeat(65_000);
  await send(widget, text);
  await expect(widget.getByText("You have reached your daily limit for messages")).toBeVisible();
  await expect(widget.getByRole("textbox", { name: "Message" })).toHaveValue(text);
});
