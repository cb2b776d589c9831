// Agent assist, from its settings to the desk, with a fake model server.

import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";

import { apiClient } from "../support/cluster.js";
import { acceptOffer, goReady, message, reply } from "../support/desk.js";
import { HOSTILE, expect, expectAccessible, newId, signIn, test } from "../support/fixtures.js";

const button = (page, name) => page.getByRole("button", { name, exact: true });
const TRANSLATIONS = {
  "Wo ist mein Koffer?": "Where is my suitcase?",
  "It arrives tomorrow.": "Er kommt morgen an.",
  "Danke!": `Thanks! ${HOSTILE}`,
};

/** Serves a chat model that needs the key `sesame`, and fails while `isDown` is set. */
async function startModel(signal) {
  const model = { isDown: false };
  const server = createServer(async (request, response) => {
    const [instructions, input] = (await json(request)).messages.map(({ content }) => content);
    const answers = {
      Translate: TRANSLATIONS[input],
      Draft: "It arrives tomorrow.",
      Summarize: "The suitcase is late.",
    };
    const content = answers[instructions.split(" ")[0]] ?? "Hello";
    response.writeHead(request.headers.authorization !== "Bearer sesame" ? 401 : model.isDown ? 503 : 200);
    response.end(JSON.stringify({ choices: [{ message: { content } }] }));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  signal.addEventListener("abort", () => {
    server.close();
    server.closeAllConnections();
  });
  return Object.assign(model, { url: `http://127.0.0.1:${server.address().port}/v1` });
}

/** Adds the model in the settings, first with a wrong key, and enables every feature. */
async function setUp(page, cluster, model) {
  await signIn(page, cluster.urls.fra, "admin", "/settings/ai/models");
  const dialog = page.getByRole("dialog");
  const choose = async (name) => {
    await button(page, "Actions for local").click();
    await page.getByRole("menuitem", { name, exact: true }).click();
  };
  await button(page, "Add endpoint").click();
  for (const [label, value] of Object.entries({
    Name: "local",
    "Base URL": model.url,
    "API key": "wrong",
    "Chat model": "fake",
  })) {
    await dialog.getByLabel(label, { exact: true }).fill(value);
  }
  await dialog.getByLabel("Allow a private host").check();
  await dialog.getByLabel("Frankfurt", { exact: true }).check();
  await expectAccessible(page, "assist-endpoint");
  await button(dialog, "Save").click();
  await choose("Test");
  await expect(dialog).toContainText("refused the API key");
  await button(dialog, "Close").click();
  await choose("Edit");
  await dialog.getByLabel("API key").fill("sesame");
  await button(dialog, "Save").click();
  await choose("Test");
  await expect(dialog).toContainText("fake answered in");
  await button(dialog, "Close").click();
  for (const name of ["Suggested replies", "Summaries for transfers and wrap-up", "Live translation"]) {
    await page.getByLabel(name).click();
    await expect(page.getByLabel(name)).toBeChecked();
  }
  await expectAccessible(page, "assist-settings");
}

test("an agent without German serves a German customer with a model's help", async ({
  page,
  newPerson,
  cluster,
  team,
  ended,
}) => {
  test.slow();
  const model = await startModel(ended);
  await setUp(await newPerson(), cluster, model);
  const { version, toml } = await cluster.api("ClusterService/GetRoutingConfig");
  const edits = [{ path: ["agent", team.agent, "languages", "en"], valueJson: "5" }];
  const edited = await cluster.api("ConfigEditorService/EditRoutingConfig", { toml, edits });
  await cluster.api("ClusterService/ApplyRoutingConfig", {
    requestId: newId(),
    toml: edited.toml,
    expectedVersion: version,
  });
  await signIn(page, cluster.urls.fra, team.agent, "/inbox");
  await goReady(page);
  const { token } = await apiClient(cluster.url)("AuthService/CreateVisitorToken", { account: team.account });
  const customer = apiClient(cluster.url, token);
  const open = { requestId: newId(), text: "Wo ist mein Koffer?", displayName: "Erika Mustermann", language: "de" };
  const { conversationId } = await customer("ConversationService/Open", open);
  async function received() {
    const { items } = await customer("ConversationService/GetTranscript", { conversationId });
    return items.filter(({ message }) => message?.author.kind === "KIND_AGENT").map(({ message }) => message.text);
  }
  await acceptOffer(page);
  const [composer, translate] = [
    page.getByRole("textbox", { name: "Reply", exact: true }),
    page.getByLabel("Translate", { exact: true }),
  ];

  await test.step("translation turns on by itself, and keeps the original", async () => {
    await expect(translate).toBeChecked();
    await expect(message(page, "Where is my suitcase?")).toContainText("Original Wo ist mein Koffer?");
  });

  await test.step("a suggestion waits in the composer, and is translated when the agent sends it", async () => {
    await button(page, "Suggest reply").click();
    await expect(composer).toHaveValue("It arrives tomorrow.");
    await expect(page.getByText("Written by a language model")).toBeVisible();
    expect(await received()).toEqual([]);
    await composer.press("Enter");
    await expect(message(page, "It arrives tomorrow.")).toContainText("Sent as Er kommt morgen an.");
    expect(await received()).toEqual(["Er kommt morgen an."]);
  });

  await test.step("a failed translation sends nothing until the agent turns translation off", async () => {
    model.isDown = true;
    await customer("ConversationService/Send", { requestId: newId(), conversationId, text: "Danke!" });
    await expect(page.getByText("Some messages are not translated")).toBeVisible();
    await composer.fill("Gern!");
    await composer.press("Enter");
    await expect(
      page.getByRole("alert").filter({ hasText: "Not sent. The reply could not be translated" }),
    ).toBeVisible();
    await expect(composer).toHaveValue("Gern!");
    await expectAccessible(page, "assist-failed");
    expect(await received()).toHaveLength(1);
    model.isDown = false;
    await button(page, "Try again").click();
    await expect(message(page, "Danke!")).toContainText("Thanks! <img src=x");
    await translate.uncheck();
    await reply(page, "Gern!");
    await expect.poll(received).toEqual(["Er kommt morgen an.", "Gern!"]);
    await translate.check();
    await button(page, "Suggest reply").click();
    await expect(composer).toHaveValue("It arrives tomorrow.");
    await expectAccessible(page, "assist-desk");
    await composer.clear();
  });

  await test.step("the supervisor sees both languages", async () => {
    const supervisor = await newPerson();
    await signIn(supervisor, cluster.urls.fra, team.supervisor, `/inbox/all/${conversationId}`);
    await expect(message(supervisor, "Where is my suitcase?")).toContainText("Wo ist mein Koffer?");
    await expect(message(supervisor, "It arrives tomorrow.")).toContainText("Sent as Er kommt morgen an.");
  });

  await test.step("summaries fill the transfer note and the wrap-up form", async () => {
    await button(page, "Transfer").click();
    await page.getByLabel("Note for your colleague").fill("Urgent.");
    await button(page, "Summarize conversation").click();
    await expect(page.getByLabel("Note for your colleague")).toHaveValue("Urgent.\nThe suitcase is late.");
    await expectAccessible(page, "assist-transfer");
    await button(page, "Cancel").click();
    await button(page, "Resolve").click();
    await button(page, "Summarize conversation").click();
    await expect(page.getByRole("textbox", { name: "Summary" })).toHaveValue("The suitcase is late.");
  });

  await test.step("a reply to the resolved ticket is translated too, without a conversation", async () => {
    const { ticket } = await cluster.api("TicketService/GetTicket", { conversationId });
    const supervisor = await newPerson();
    await signIn(supervisor, cluster.urls.fra, team.supervisor, `/inbox/all/${ticket.ticketId}`);
    await supervisor.getByLabel("Translate", { exact: true }).check();
    await expect(message(supervisor, "Where is my suitcase?")).toContainText("Original Wo ist mein Koffer?");
    const field = supervisor.getByRole("textbox", { name: "Reply", exact: true });
    await field.fill("It arrives tomorrow.");
    await field.press("Enter");
    async function translatedReplies() {
      const { entries } = await cluster.api("TicketService/GetTicket", { ticketId: ticket.ticketId });
      return entries.filter(({ text }) => text === "Er kommt morgen an.");
    }
    await expect.poll(translatedReplies).toHaveLength(2);
  });
});
