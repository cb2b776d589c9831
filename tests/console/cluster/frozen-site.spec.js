// Freezes the site that both a customer's and an agent's page use. Its connections stay open, but go silent.

import { acceptOffer, goReady, reply, transcript as deskTranscript } from "../support/desk.js";
import { PASSWORD, createTeam, expect, newId, signIn, test } from "../support/fixtures.js";
import { SAMPLE_ROUTING, startProcesses } from "../support/processes.js";
import { openWidget, send, transcript as widgetTranscript } from "../support/widget.js";

/** A page needs up to 9 seconds to notice the silence, and the cluster must elect new leaders. */
const FAILOVER = { timeout: 45_000 };

test("both pages move to another site when their node goes silent", async ({ page: agent, newPerson }) => {
  const cluster = await startProcesses({ routing: SAMPLE_ROUTING });
  try {
    const team = await createTeam(cluster, { site: "fra" });
    await cluster.api("UserService/AddUser", {
      requestId: newId(),
      name: "root",
      role: "ROLE_ADMIN",
      password: PASSWORD,
    });
    await signIn(agent, cluster.urls.fra, team.agent, "/inbox");
    await goReady(agent);
    const widget = await openWidget(await newPerson(), cluster, team.account, { url: cluster.urls.fra });
    await send(widget, "customer 1");
    await acceptOffer(agent);
    await reply(agent, "agent 1");
    await expect(widgetTranscript(widget)).toContainText("agent 1");

    // The agent's page has a write in progress. The customer's is idle, so it must notice the silence by itself.
    cluster.freeze("fra");
    await reply(agent, "agent 2");
    const banner = agent.getByRole("status", { name: "Connection" });
    await expect(banner).toContainText(/Reconnect|Connected/, FAILOVER);
    await expect(widgetTranscript(widget)).toContainText("agent 2", FAILOVER);
    await send(widget, "customer 2");
    await expect(deskTranscript(agent)).toContainText("customer 2", FAILOVER);
    await expect(banner).not.toContainText("Reconnecting");
    await expect(widget.getByText(/Reconnecting/)).toHaveCount(0);
    await expect(agent.getByRole("button", { name: "Status: Ready" })).toBeVisible();

    for (const transcript of [widgetTranscript(widget), deskTranscript(agent)]) {
      const messages = transcript.locator(".message-text").filter({ hasText: /^(customer|agent) \d$/ });
      await expect(messages).toHaveText(["customer 1", "agent 1", "agent 2", "customer 2"]);
    }
  } finally {
    await cluster.stop();
  }
});
