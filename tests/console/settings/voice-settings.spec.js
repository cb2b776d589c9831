// The settings for phone calls, and the widget's call button, against a development cluster without Asterisk.

import { once } from "node:events";
import { createServer } from "node:http";

import { addAccounts } from "../support/channels.js";
import { expect, expectAccessible, newId, shownAs, signIn, test } from "../support/fixtures.js";
import { logInAgent, openWidget, send } from "../support/widget.js";

const button = (scope, name) => scope.getByRole("button", { name, exact: true });
const input = (scope, label) => scope.getByLabel(label, { exact: true });
const group = (scope, name) => scope.getByRole("group", { name, exact: true });
const panel = (page, name) => page.getByRole("region", { name, exact: true });

async function save(page) {
  await button(page, "Save").click();
  await expect(page.getByText("No unsaved changes")).toBeVisible();
}

/** Returns a 440 Hz tone as a WAV file with 44.1 kHz and two channels. */
function tone(seconds) {
  const header = "52494646 00000000 57415645 666d7420 10000000 0100 0200 44ac0000 10b10200 0400 1000 64617461 00000000";
  const samples = Int16Array.from({ length: seconds * 88_200 }, (_, at) => 8_000 * Math.sin((at >> 1) * 0.06269));
  const wav = Buffer.concat([Buffer.from(header.replaceAll(" ", ""), "hex"), Buffer.from(samples.buffer)]);
  wav.writeUInt32LE(wav.length - 8, 4);
  wav.writeUInt32LE(wav.length - 44, 40);
  return wav;
}

const choose = (prompt, name, buffer) =>
  input(prompt, "Upload audio").setInputFiles({ name, mimeType: "audio/wav", buffer });

/** Opens the form of a new line. Returns a function that reads the stored line. */
async function openLine(page, cluster, team) {
  const [account] = await addAccounts(cluster, team, { line: "voice" });
  await signIn(page, cluster.url, "admin", "/settings/channels");
  await page.getByRole("link", { name: shownAs(account) }).click();
  return async () => (await cluster.api("VoiceSettingsService/GetLine", { account })).line.line;
}

test("an admin adds an Asterisk, sees that it does not respond, and removes it", async ({ page, cluster }) => {
  const dialog = page.getByRole("dialog");
  await signIn(page, cluster.url, "admin", "/settings/phone");
  await expect(page.getByText("Experimental", { exact: true })).toBeVisible();
  await button(page, "Add an Asterisk").click();
  await input(dialog, "Site").selectOption("fra");
  await input(dialog, "HTTP address (ARI)").fill("http://127.0.0.1:9");
  await button(dialog, "Save").click();
  await expect(group(dialog, "Command")).toContainText(
    /antiphon voice config fra .*--address 127\.0\.0\.1 --ari-port 9/,
  );
  await page.keyboard.press("Escape");
  await expect(panel(page, "Asterisk").getByRole("listitem")).toContainText("Not responding");
  await expectAccessible(page, "voice-settings");

  await page.getByRole("button", { name: /^Actions for Asterisk/ }).click();
  await page.getByRole("menuitem", { name: "Remove" }).click();
  await button(dialog, "Remove").click();
  await expect(page.getByText("No site has an Asterisk yet")).toBeVisible();
});

test("an admin sets the outbound rules, recording and TURN", async ({ page, cluster, team }) => {
  const stored = () => cluster.api("VoiceSettingsService/GetVoiceSettings");
  await signIn(page, cluster.url, "admin", "/settings/phone");
  await input(page, "Allowed prefixes").fill("+49\nGermany");
  await button(page, "Save").click();
  await expect(input(page, "Allowed prefixes")).toHaveAttribute("aria-invalid", "true");

  await input(page, "Allowed prefixes").fill("+49\n+43");
  await input(page, "Calls per person and hour").fill("20");
  await input(page, team.queueName).check();
  await input(page, "STUN and TURN servers").fill("turn:turn.example.com:3478");
  await input(page, "Shared secret for TURN").fill("a shared secret for coturn");
  await save(page);
  const { settings } = await stored();
  expect(settings.allowedPrefixes.toSorted()).toEqual(["+43", "+49"]);
  expect(settings).toMatchObject({ userCallsPerHourMax: 20, recordedQueues: [team.queue] });

  await expect(input(page, "Shared secret for TURN")).toHaveValue("");
  await input(page, "Calls per person and hour").fill("30");
  await save(page);
  expect(await stored()).toMatchObject({ hasTurnSecret: true, settings: { userCallsPerHourMax: 30 } });
});

test("an admin builds a menu with an uploaded prompt, and sees a refusal at its field", async ({
  page,
  cluster,
  team,
}) => {
  const stored = await openLine(page, cluster, team);
  const [arrival, menu] = [panel(page, "When a call arrives"), group(page, "Menu 1")];
  const [question, first, second] = ["Question", "Key 1", "Key 2"].map((name) => group(menu, name));
  await input(page, "Numbers that customers call").fill("+49 30 5550100");
  await button(page, "Add a menu").click();
  await input(menu, "Name").fill("Main");
  await input(arrival, "What happens").selectOption({ label: "Play a menu" });
  await input(arrival, "Menu").selectOption({ label: "Main" });

  await test.step("only audio of at most a minute is accepted", async () => {
    await choose(question, "notes.wav", Buffer.from("not audio"));
    await expect(question.getByRole("alert")).toContainText("cannot read the file as audio");
    await choose(question, "long.wav", tone(64));
    await expect(question.getByRole("alert")).toContainText("at most one minute");
    await choose(question, "main.wav", tone(60));
    await expect(question).toContainText("main.wav");
  });

  await test.step("the preview plays the stored audio", async () => {
    const fetched = page.waitForResponse(/\/voice\/prompts\//);
    await button(question, "Play").click();
    const wav = Buffer.from(await (await fetch((await fetched).url())).arrayBuffer());
    expect([wav.readUInt16LE(22), wav.readUInt32LE(24), Math.round(wav.length / 16_000)]).toEqual([1, 8_000, 60]);
    await button(question, "Stop").click();
  });

  await button(menu, "Add a key").click();
  await input(first, "Meaning").fill("Bookings");
  await input(first, "Queue").selectOption(team.queue);
  await button(menu, "Add a key").click();
  await input(second, "Meaning").fill("Partner");
  await input(second, "What happens").selectOption({ label: "Forward to an outside number" });
  await input(second, "Outside number").fill("112");
  await button(page, "Save").click();
  await expect(input(second, "Outside number")).toHaveAttribute("aria-invalid", "true");
  await expect(page.getByText("“Outside number” cannot be used"), "at the field, and beside Save").toHaveCount(2);
  await expectAccessible(page, "voice-line");

  await input(second, "What happens").selectOption({ label: "Take a voicemail" });
  await input(menu, "Name").fill("Topic");
  await input(page, "Announce the estimated wait").uncheck();
  await input(page, team.accountName).check();
  await save(page);
  expect(await stored()).toMatchObject({
    numbers: ["+49305550100"],
    open: { kind: "KIND_MENU", target: "Topic" },
    menus: [
      {
        name: "Topic",
        prompt: { text: "main.wav" },
        options: [
          { key: "1", label: "Bookings", step: { kind: "KIND_QUEUE", target: team.queue } },
          { key: "2", label: "Partner", step: { kind: "KIND_VOICEMAIL", target: "" } },
        ],
      },
    ],
    waiting: { announcePosition: true, announceWait: false },
    webAccounts: [team.account],
  });
  await page.setViewportSize({ width: 390, height: 800 });
  expect(await page.locator(".content").evaluate((content) => content.scrollWidth - content.clientWidth)).toBe(0);
});

test("a typed greeting is read out by the speech model", async ({ page, cluster, team, ended }) => {
  const speech = createServer((request, response) => {
    request.resume().on("end", () => response.writeHead(200, { "content-type": "audio/wav" }).end(tone(1)));
  });
  await once(speech.listen({ port: 0, host: "127.0.0.1", signal: ended }), "listening");
  const stored = await openLine(page, cluster, team);
  const [linePage, dialog, greeting] = [page.url(), page.getByRole("dialog"), group(page, "Greeting, played first")];
  await expect(input(greeting, "Upload audio")).toBeAttached();
  await expect(button(greeting, "Create speech")).toBeHidden();

  await page.goto(`${cluster.url}/settings/ai/models`);
  await button(page, "Add endpoint").click();
  await input(dialog, "Name").fill("speech");
  await dialog.locator("[type=url]").fill(`http://127.0.0.1:${speech.address().port}/v1`);
  await input(dialog, "Allow a private host").check();
  await input(dialog, "Speech model").fill("reader");
  await input(dialog, "Voice").fill("calm");
  await input(dialog, "Transcription model").fill("writer");
  await button(dialog, "Save").click();
  await expect(page.getByRole("row", { name: /speech/ })).toContainText("reader, writer");

  await page.goto(linePage);
  await input(page, "Numbers that customers call").fill("+49 30 5550101");
  await input(greeting, "Text to read out").fill("Welcome to Larkway.");
  // Saving now would drop the text.
  await button(page, "Save").click();
  await expect(input(greeting, "Upload audio")).toBeFocused();
  await button(greeting, "Create speech").click();
  await expect(button(greeting, "Play")).toBeVisible();
  await save(page);
  expect((await stored()).open.prompt).toEqual({ text: "Welcome to Larkway.", audioId: expect.stringMatching(/./) });
});

/** Opens the widget, and has the team's agent accept its chat. */
async function chatWithAgent(page, cluster, team) {
  const widget = await openWidget(page, cluster, team.account);
  const agent = await logInAgent(cluster, team, page);
  await send(widget, "Hello");
  await agent.accept();
  return { widget, agent };
}

test("a widget without a line offers no call", async ({ page, cluster, team }) => {
  const asked = page.waitForResponse((response) => response.url().endsWith("/GetWebCall") && response.status() === 200);
  const { widget, agent } = await chatWithAgent(page, cluster, team);
  await asked;
  const text = newId();
  await agent.reply(text);
  await expect(widget.getByRole("log")).toContainText(text);
  await expect(panel(widget, "Voice call")).toBeHidden();
});

test("a visitor who refuses the microphone learns what to do", async ({ page, cluster, team }) => {
  await page.setViewportSize({ width: 360, height: 640 });
  await page.addInitScript(() => {
    MediaDevices.prototype.getUserMedia = () => Promise.reject(new DOMException("denied", "NotAllowedError"));
  });
  await page.route(/\/GetWebCall$/, async (route) => {
    const response = await route.fetch();
    await route.fulfill({ response, json: { ...(await response.json()), available: true } });
  });
  const { widget } = await chatWithAgent(page, cluster, team);
  await expect(page.locator("iframe")).toHaveAttribute("allow", /microphone/);
  await widget.getByRole("button", { name: /^Call / }).click();
  await expect(widget.getByRole("alert")).toHaveText("Allow the microphone for this page, and try again.");
  await expect(widget.getByRole("button", { name: /^Call / })).toBeVisible();
  await expectAccessible(page, "widget-call-denied");
});
