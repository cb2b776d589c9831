// Kills the site that both a customer's and an agent's page use, with three real processes.

import { acceptOffer, attach, goReady, reply, textFile, transcript as deskTranscript } from "../support/desk.js";
import { PASSWORD, createTeam, expect, newId, railLink, signIn, test } from "../support/fixtures.js";
import { SAMPLE_ROUTING, startProcesses } from "../support/processes.js";
import { openWidget, send, transcript as widgetTranscript } from "../support/widget.js";

/** Lets the frame's next call to `method` commit, and withholds the response. `reset` then fails the call. */
async function loseResponse(frame, method) {
  // This replaces `fetch`, because `page.route` does not get a request's body in Firefox.
  const call = await frame.evaluateHandle((method) => {
    const committed = Promise.withResolvers();
    const reset = Promise.withResolvers();
    const realFetch = window.fetch;
    window.fetch = async (url, options) => {
      if (!String(url).endsWith(method)) return realFetch(url, options);
      window.fetch = realFetch;
      committed.resolve((await realFetch(url, options)).ok);
      await reset.promise;
      throw new TypeError("The connection was reset.");
    };
    return { committed, reset };
  }, method);
  return {
    hasCommitted: () => call.evaluate(({ committed }) => committed.promise),
    reset: () => call.evaluate(({ reset }) => reset.resolve()),
  };
}

/** Holds back the frame's new calls to `method`, and returns a function that releases them. */
async function holdCalls(frame, method) {
  const hold = await frame.evaluateHandle((method) => {
    const released = Promise.withResolvers();
    const realFetch = window.fetch;
    window.fetch = async (url, options) => {
      if (String(url).endsWith(method)) await released.promise;
      return realFetch(url, options);
    };
    return released;
  }, method);
  return () => hold.evaluate((released) => released.resolve());
}

test("a conversation continues after kill -9 of the site that both pages use @gate", async ({
  page: agent,
  newPerson,
}) => {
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
    const customer = await newPerson();
    const widget = await openWidget(customer, cluster, team.account, { url: cluster.urls.fra });
    await send(widget, "customer 1");
    await acceptOffer(agent);
    await reply(agent, "agent 1");
    await expect(widgetTranscript(widget)).toContainText("agent 1");
    await expect(agent.getByRole("button", { name: "Ticket status: Open" })).toBeVisible();

    // Each side has one message that is stored but not acknowledged, and one that is waiting behind it.
    const widgetFrame = customer.mainFrame().childFrames()[0];
    const lost = [
      await loseResponse(widgetFrame, "ConversationService/Send"),
      await loseResponse(agent.mainFrame(), "AgentService/Reply"),
    ];
    await send(widget, "customer 2");
    await attach(agent, textFile("ticket.txt"));
    await reply(agent, "agent 2");
    expect(await Promise.all(lost.map(({ hasCommitted }) => hasCommitted()))).toEqual([true, true]);
    // The banners disappear when the streams reopen, which could otherwise happen before the test has looked.
    const releases = [
      await holdCalls(widgetFrame, "ConversationService/StreamConversation"),
      await holdCalls(agent.mainFrame(), "AgentService/AgentSession"),
    ];
    await cluster.kill("fra");
    await Promise.all(lost.map(({ reset }) => reset()));
    const banner = agent.getByRole("status", { name: "Connection" });
    await Promise.all([
      expect(banner).toContainText("Reconnecting through"),
      expect(widget.getByText(/Reconnecting/)).toBeVisible(),
    ]);
    await Promise.all(releases.map((release) => release()));
    await Promise.all([send(widget, "customer 3"), reply(agent, "agent 3")]);

    await expect(widgetTranscript(widget)).toContainText("agent 3");
    await expect(deskTranscript(agent)).toContainText("customer 3");
    await expect(banner).not.toContainText("Reconnecting");
    await expect(agent.getByRole("button", { name: "Status: Ready" })).toBeVisible();

    const conversationId = new URL(agent.url()).pathname.split("/").pop();
    const { items } = await cluster.api("SupervisorService/GetTranscript", { conversationId });
    const stored = items.flatMap(({ message }) => message?.text ?? []);
    expect(items.flatMap(({ message }) => message?.attachments ?? []).map(({ name }) => name)).toEqual(["ticket.txt"]);
    await Promise.all([
      agent.waitForEvent("download"),
      deskTranscript(agent)
        .getByRole("button", { name: /ticket\.txt/ })
        .click(),
    ]);
    for (const side of ["customer", "agent"]) {
      expect(stored.filter((text) => text.startsWith(side))).toEqual([1, 2, 3].map((number) => `${side} ${number}`));
    }
    for (const transcript of [widgetTranscript(widget), deskTranscript(agent)]) {
      await expect(transcript.locator(".message-text").filter({ hasText: /^(customer|agent) \d$/ })).toHaveText(stored);
    }

    // The customer has one name, whether a message has come from the ticket or from the stream.
    const senders = deskTranscript(agent).locator(".msg:not(.out) .bubble > .sr");
    await expect(senders).toHaveText(["Visitor:", "Visitor:", "Visitor:"]);

    // The other screens work too, although the node that served them is gone.
    await railLink(agent, "Team").click();
    await expect(agent.getByRole("link", { name: team.teamName })).toBeVisible();
  } finally {
    await cluster.stop();
  }
});
