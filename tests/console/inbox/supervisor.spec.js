// A supervisor in the inbox: watching, whispering, their actions with the audit entries, and the Live view.

import { follow, startAgent } from "../support/agent.js";
import { acceptOffer, goReady, reply, transcript } from "../support/desk.js";
import { openSection } from "../support/details.js";
import {
  HOSTILE,
  createTeam,
  expect,
  expectAccessible,
  newId,
  signIn,
  test,
  typeInPalette,
} from "../support/fixtures.js";

const button = (scope, name) => scope.getByRole("button", { name, exact: true });
const details = (page) => page.getByRole("region", { name: "Details" });
const thread = (page) => page.getByRole("region", { name: "Conversation", exact: true });
const header = (page) => thread(page).locator(".bar").first();

/** Returns the actions that a user performed on a conversation, according to the audit log. */
async function auditedActions({ api }, user, target) {
  const { entries } = await api("AuditService/ListAuditEntries", { principal: `user:${user}`, target, outcome: "OK" });
  return entries.map(({ action }) => action.split(".")[1]);
}

/** Returns a conversation's state, queue and agent, such as `ACTIVE billing ada`. */
async function whereIs({ api }, conversationId) {
  const { state, queue, agent } = (await api("SupervisorService/GetConversation", { conversationId })).conversation;
  return `${state.replace("CONVERSATION_STATE_", "")} ${queue} ${agent}`.trim();
}

async function chooseFromMenu(page, action) {
  await button(page, "More actions").click();
  await page.getByRole("menuitem", { name: action }).click();
}

async function confirm(page, action, reason) {
  const dialog = page.getByRole("dialog");
  await expect(dialog.getByLabel("Reason, for the audit log")).toHaveAccessibleDescription(
    /agents also see the reason/,
  );
  await dialog.getByLabel("Reason, for the audit log").fill(reason);
  await button(dialog, action).click();
  await expect(dialog).toBeHidden();
}

async function expectNoOverflow(page) {
  const tooWide = (all) =>
    all.filter((element) => element.scrollWidth > element.clientWidth).map((element) => element.className);
  expect(await page.locator("html, main, main .scroll").evaluateAll(tooWide)).toEqual([]);
}

test("a supervisor monitors, whispers and barges in, and only the barge reaches the customer @gate", async ({
  page,
  cluster,
  team,
  ended,
}) => {
  const agentStream = await startAgent(cluster.url, team.agent, ended);
  const { conversationId, api: customer } = await team.openConversation("My booking is missing", HOSTILE);
  const [customerStream, request] = [[], { start: { conversationId } }];
  void follow(
    cluster.url,
    "ConversationService/StreamConversation",
    request,
    { token: "dev", signal: ended },
    (response) => customerStream.push(response),
  );
  const visitor = { email: "casey@example.com", timeZone: "Asia/Shanghai", pageUrl: "https://example.com/help" };
  await customer("WidgetService/SetVisitorDetails", { requestId: newId(), conversationId, details: visitor });

  await signIn(page, cluster.url, team.supervisor, `/inbox/live?agent=${team.agent}`);
  await page.getByRole("link", { name: /onerror.*Ada Lovelace/ }).click();
  await expect(transcript(page)).toContainText("My booking is missing");
  await customer("ConversationService/Send", { requestId: newId(), conversationId, text: "W".repeat(60_000) });
  await customer("ConversationService/Send", { requestId: newId(), conversationId, text: HOSTILE });
  await expect(transcript(page).getByText("My booking is missing")).toHaveCount(1);
  await expect(transcript(page)).toContainText("WWWW");
  await expect(details(page)).toContainText(/Not verified.*Unverified.*casey@example.com.*in Shanghai/s);

  const whisper = page.getByRole("textbox", { name: "Whisper" });
  await whisper.fill("Waive the fee");
  await whisper.dispatchEvent("keydown", { key: "Enter", isComposing: true });
  await page.reload();
  await expect(whisper).toHaveValue("Waive the fee");
  await expect(transcript(page)).not.toContainText("Waive the fee");
  await expectAccessible(page, "supervisor-whisper");
  await expectNoOverflow(page);

  // The whisper's draft does not follow into the mode that the customer sees.
  await button(page, "Barge in").click();
  const barge = page.getByRole("textbox", { name: "Barge in" });
  await expect(barge).toHaveValue("");
  await expect(barge).toHaveAccessibleDescription("The customer will see this");
  await button(page, "Whisper").click();
  await whisper.press("Enter");
  await expect(whisper).toHaveValue("");
  await expect.poll(() => agentStream.map(({ note }) => note?.note.text)).toContain("Waive the fee");

  await button(page, "Barge in").click();
  await barge.fill("x".repeat(70_000));
  await barge.press("Enter");
  await expect(page.getByRole("alert")).toContainText("The text is too long.");
  await expect(barge).toHaveValue("x".repeat(70_000));
  await barge.fill("Your refund is approved");
  await barge.press("Enter");
  await expect(transcript(page)).toContainText(
    /Sue Tanaka.*Waive the fee.*Sue Tanaka, supervisor.*Your refund is approved/s,
  );
  await expectAccessible(page, "supervisor-barge");

  await expect.poll(() => JSON.stringify(customerStream)).toContain("Your refund is approved");
  const customerView = JSON.stringify([
    customerStream,
    await customer("ConversationService/GetTranscript", { conversationId }),
  ]);
  expect(customerView).not.toContain("Waive");
  expect(await whereIs(cluster, conversationId)).toBe(`ACTIVE ${team.queue} ${team.agent}`);
  await expect
    .poll(() => auditedActions(cluster, team.supervisor, conversationId))
    .toEqual(expect.arrayContaining(["GetTranscript", "Whisper", "Barge"]));
});

test("what a supervisor types in the Live view stays internal, whatever becomes of the chat", async ({
  page,
  cluster,
  team,
  ended,
}) => {
  const { api } = cluster;
  const { conversationId, api: customer } = await team.openConversation("Where is my bag?");
  const ticketOf = () => api("TicketService/GetTicket", { conversationId }).then(({ ticket }) => ticket, String);
  await expect.poll(ticketOf).toMatchObject({ live: true });
  await signIn(page, cluster.url, team.supervisor, `/inbox/live?queue=${team.queue}`);
  await page.getByRole("link", { name: /Casey Customer/ }).click();
  await expect(thread(page).getByRole("textbox", { name: "Note" })).toBeVisible();

  // No other field takes the text while the whisper's is on its way.
  await startAgent(cluster.url, team.agent, ended);
  await expect.poll(ticketOf).toMatchObject({ assignee: team.agent });
  let release;
  const released = new Promise((resolve) => (release = resolve));
  await page.route("**/*SupervisorService/GetTranscript*", (route) => released.then(() => route.continue()));
  await page.reload();
  await expect(transcript(page)).toContainText("Where is my bag?");
  await expect(thread(page).getByRole("textbox")).toHaveCount(0);
  await page.keyboard.type("Secret");
  release();
  const whisper = page.getByRole("textbox", { name: "Whisper" });
  await expect(whisper).toHaveValue("Secret");

  await api("SupervisorService/EndConversation", { requestId: newId(), conversationId, reason: "Done" });
  await expect(header(page)).not.toContainText("Active");
  await page.keyboard.type(" advice");
  await expect(whisper).toHaveValue("Secret advice");
  await page.keyboard.press("Enter");
  await expect(thread(page).getByRole("textbox", { name: "Reply" })).toHaveCount(0);
  await expectAccessible(page, "supervisor-whisper-ended");
  expect(JSON.stringify(await customer("ConversationService/GetTranscript", { conversationId }))).not.toMatch(/Secret/);
});

test("a supervisor transfers, requeues and closes, and each action is audited", async ({
  page,
  cluster,
  team,
  ended,
}) => {
  const other = await createTeam(cluster);
  const { conversationId } = await team.openConversation();
  const expectAt = (place) => expect.poll(() => whereIs(cluster, conversationId)).toBe(place);
  const dialog = page.getByRole("dialog");
  await signIn(page, cluster.url, team.supervisor, `/inbox/live?queue=${team.queue}`);
  await page.getByRole("link", { name: /Casey Customer/ }).click();
  await page.getByRole("tab", { name: "Routing" }).click();
  await expect(details(page)).toContainText("Eligible agents are signed in, but none is available.");
  await expectAccessible(page, "supervisor-waiting");

  // A refused action keeps its dialog and its input.
  await chooseFromMenu(page, "Transfer");
  await button(dialog, "Agent").click();
  await dialog.getByRole("radio", { name: /Ben Okafor/ }).check();
  await dialog.getByLabel("Reason").fill("Ben knows this customer");
  await button(dialog, "Transfer").click();
  await expect(dialog.getByRole("alert")).toHaveText("The agent is offline.");
  await expectAccessible(page, "supervisor-assign");
  await startAgent(cluster.url, team.colleague, ended);
  await expectAt(`ACTIVE ${team.queue} ${team.colleague}`);
  await button(dialog, "Cancel").click();

  await expect(header(page)).toContainText("Active");
  await chooseFromMenu(page, "Return to queue");
  await confirm(page, "Return to queue", "Ben has to leave");
  await expectAt(`QUEUED ${team.queue}`);
  await expect(details(page)).toContainText(/Offered to Ben Okafor.*Returned to the queue.*Ben has to leave/s);

  await chooseFromMenu(page, "Transfer");
  await button(dialog, "Agent").click();
  await dialog.getByRole("radio", { name: /Ben Okafor/ }).check();
  await confirm(page, "Transfer", "Ben is back");
  await expectAt(`ACTIVE ${team.queue} ${team.colleague}`);

  await startAgent(cluster.url, team.agent, ended);
  await expect(header(page)).toContainText("Active");
  await chooseFromMenu(page, "Transfer");
  await button(dialog, "Agent").click();
  await dialog.getByRole("searchbox").fill("love");
  await dialog.getByRole("radio", { name: /Ada Lovelace/ }).check();
  await confirm(page, "Transfer", "Ada speaks German");
  await expect(header(page)).toContainText(/Active.*Ada Lovelace/s);

  await chooseFromMenu(page, "Transfer");
  await button(dialog, "Site").click();
  await dialog.getByRole("radio", { name: /Frankfurt/ }).check();
  await expectAccessible(page, "supervisor-transfer");
  await confirm(page, "Transfer", "Any other agent in Frankfurt");
  await expect(header(page)).toContainText(/Active.*Ben Okafor/s);

  await chooseFromMenu(page, "Transfer");
  await dialog.getByRole("radio", { name: other.queueName }).check();
  await confirm(page, "Transfer", "Wrong queue");
  await expectAt(`QUEUED ${other.queue}`);

  await expect(header(page)).toContainText("Waiting");
  await chooseFromMenu(page, "End conversation");
  await confirm(page, "End conversation", "Duplicate");
  // No reply field takes the place of the whisper's until the supervisor asks for it.
  await expect(thread(page).getByText("This conversation has ended.")).toBeVisible();
  await expect(thread(page).getByRole("textbox")).toHaveCount(0);
  await button(page, "Write in the ticket").click();
  await expect(thread(page).getByRole("textbox", { name: "Note" })).toBeVisible();

  const writes = async () =>
    (await auditedActions(cluster, team.supervisor, conversationId)).filter(
      (name) => !/^(Get|Explain|List)/.test(name),
    );
  const transfers = Array(4).fill("TransferConversation");
  await expect.poll(writes).toEqual(["EndConversation", ...transfers, "RequeueConversation"]);
});

test("the Live view has what has no ticket, and a customer's history has one row for each request", async ({
  page,
  cluster,
  team,
}) => {
  const { api } = cluster;
  const { account, queue } = team;
  const open = (request) => api("ConversationService/Open", { requestId: newId(), account, queue, ...request });
  const casey = { customer: "casey", displayName: "Casey Customer" };
  const silent = await open(casey);
  await api("ConversationService/Close", { requestId: newId(), conversationId: silent.conversationId });
  const { conversationId } = await open({ ...casey, text: "Where is my parcel?" });
  const disposition = { requestId: newId(), conversationId, disposition: "resolved", summary: "Call back" };
  await api("DeskService/SetDisposition", disposition);
  await api("SupervisorService/EndConversation", { requestId: newId(), conversationId, reason: "Done" });
  await api("ConversationService/Rate", { requestId: newId(), conversationId, score: 4, comment: "Quick help." });
  await open({ customer: "probe", displayName: "Nightly probe", text: "Is anyone there?", synthetic: true });
  await Promise.all(Array.from({ length: 51 }, (_, at) => open({ customer: `customer-${at}` })));

  await page.setViewportSize({ width: 1366, height: 657 });
  await signIn(page, cluster.url, team.supervisor, `/inbox/live?queue=${queue}`);
  const rows = page.getByRole("region", { name: "Live" }).getByRole("link");
  await expect(rows).toHaveCount(50);
  await button(page, "Show more").click();
  await expect(rows).toHaveCount(52);

  // A row that leaves the view stays in place for as long as the pointer is over the list.
  await rows.last().hover();
  const leaving = (await rows.nth(45).getAttribute("href")).match(/c\d+-\d+/)[0];
  await api("ConversationService/Close", { requestId: newId(), conversationId: leaving });
  await expect(page.locator(".list-row").nth(45)).toHaveClass(/gone/);
  await page.mouse.move(700, 400);
  await expect(rows).toHaveCount(51);

  await rows.filter({ hasText: /Nightly probe.*Test/s }).click();
  await expect(transcript(page)).toContainText("Is anyone there?");
  await expect(button(page, "Assign")).toBeVisible();
  await page.getByRole("textbox", { name: "Whisper" }).fill("Only a test");
  await page.keyboard.press("Enter");
  await expect(transcript(page)).toContainText("Only a test");
  await page.getByRole("tab", { name: "Routing" }).click();
  await expect(details(page)).toContainText("Eligible agents are signed in, but none is available.");
  await expectAccessible(page, "supervisor-live");
  await page.getByRole("tab", { name: "Details" }).click();
  await page.setViewportSize({ width: 390, height: 844 });
  await expectAccessible(page, "supervisor-live-phone");
  await page.setViewportSize({ width: 1440, height: 900 });

  await typeInPalette(page, "c1-99999999");
  await page.getByRole("option", { name: "Open c1-99999999" }).click();
  await expect(page.getByText("Ticket not found")).toBeVisible();
  await typeInPalette(page, conversationId);
  await page.getByRole("option", { name: `Open ${conversationId}` }).click();
  await expect(header(page)).toContainText(/T\d+-\d+/);
  await expect(transcript(page)).toContainText(/Outcome: Resolved.*Call back.*Rating: 4 out of 5.*Quick help/s);
  await openSection(page, "Other contacts");
  await details(page).getByRole("link", { name: "Open the profile" }).click();
  await expect(page.getByRole("group", { name: "Tickets" }).getByRole("listitem")).toHaveText([/Where is my parcel/]);
  const others = page.getByRole("group", { name: "Other contacts" }).getByRole("link");
  await expect(others).toHaveText([/Abandoned|Ended/]);
  await expectAccessible(page, "customer-one-request");
  await others.click();
  await expect(thread(page).getByText("This conversation has ended.")).toBeVisible();
});

test("an agent consults and mentions a colleague, and a supervisor takes over", async ({
  page,
  newPerson,
  cluster,
}) => {
  const team = await createTeam(cluster, { queueOptions: 'wrap_up = "time-boxed"' });
  // Ben serves another queue, so only an invitation lets him in.
  const { colleague } = await createTeam(cluster);
  const [ada, ben] = [await newPerson(), page];
  await signIn(ada, cluster.url, team.agent, "/inbox");
  await goReady(ada);
  const { conversationId, api: customer } = await team.openConversation("Can I change my flight?");
  await acceptOffer(ada);
  await reply(ada, "Let me check");

  await signIn(ben, cluster.url, colleague, `/inbox/mentions/${conversationId}`);
  await expect(ben.getByText("Ticket not found")).toBeVisible();
  await button(ada, "More actions").click();
  await ada.getByRole("menuitem", { name: "Consult a colleague" }).click();
  await ada.getByRole("dialog").getByRole("searchbox").fill(colleague);
  await expect(ada.getByRole("dialog").getByRole("radio")).toHaveCount(1);
  await ada.getByRole("radio", { name: /Ben Okafor/ }).check();
  await ada.getByRole("dialog").getByRole("textbox").fill("Is this fare flexible?");
  await button(ada, "Start the consultation").click();

  await ben.getByRole("link", { name: /Consultation/ }).click();
  await expect(ben.getByText("Ada Lovelace is consulting you")).toBeVisible();
  await expect(transcript(ben)).toContainText("Can I change my flight?");
  await expect(ben.getByRole("button", { name: /Barge in|Take over/ })).toHaveCount(0);
  await ben.getByRole("textbox", { name: "Whisper" }).fill("Yes, without a fee");
  await button(ben, "Send whisper").click();
  await expect(transcript(ada)).toContainText(/Ben Okafor.*Yes, without a fee/s);
  await expectAccessible(ben, "supervisor-consulted");
  await button(ben, "End the consultation").click();
  await expect(transcript(ben)).toBeHidden();
  await expect(ada.getByText("Consulting Ben Okafor.")).toBeHidden();

  await button(ada, "Note").click();
  await ada.getByRole("textbox", { name: "Note" }).fill(`@${colleague} thanks for the help`);
  await button(ada, "Add note").click();
  await expect(ben.getByRole("link", { name: /unread.*Mention/i })).toBeVisible();
  await ben.getByRole("link", { name: /unread.*Mention/i }).click();
  await expect(thread(ben).getByText("Ada Lovelace mentioned you")).toBeVisible();
  await expect(ben.getByRole("link", { name: /unread.*Mention/i })).toBeHidden();

  const sue = await newPerson();
  await signIn(sue, cluster.url, team.supervisor, `/inbox/all/${conversationId}`);
  // Watching shows the agent no viewer, and a whisper's draft stays out of the reply.
  await sue.getByRole("textbox", { name: "Whisper" }).fill("I will ask the manager");
  await expect(header(ada)).not.toContainText("Sue");
  await button(sue, "Take over").click();
  await confirm(sue, "Take over", "The customer asked for a manager");
  await expect(sue).toHaveURL(new RegExp(`/inbox/mine/${conversationId}`));
  await expect(sue.getByRole("button", { name: "Status: Not ready" })).toBeVisible();
  await expect(ada.getByText("Sue Tanaka made this change: The customer asked for a manager")).toBeVisible();
  await expect(ada.getByText("returned to its queue")).toBeHidden();
  await expect(sue.getByRole("textbox", { name: "Reply" })).toHaveValue("");
  await reply(sue, "I have changed your flight");
  expect(await whereIs(cluster, conversationId)).toBe(`ACTIVE ${team.queue} ${team.supervisor}`);
  const customerView = async () =>
    JSON.stringify(await customer("ConversationService/GetTranscript", { conversationId }));
  await expect.poll(customerView).toContain("I have changed your flight");
  expect(await customerView()).not.toMatch(/flexible|without a fee|thanks for|manager/);

  expect(await auditedActions(cluster, team.supervisor, conversationId)).toContain("TakeOver");
  expect(await auditedActions(cluster, team.agent, conversationId)).toEqual(
    expect.arrayContaining(["StartConsultation", "MentionColleagues"]),
  );
  expect(await auditedActions(cluster, colleague, conversationId)).toEqual(
    expect.arrayContaining(["Whisper", "EndConsultation"]),
  );
});
