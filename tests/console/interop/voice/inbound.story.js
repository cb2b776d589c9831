// Calls from customers: the default line, menus, callbacks, voicemail, forwarding, the widget and the hotline.

import { createSocket } from "node:dgram";
import { once } from "node:events";

import { acceptOffer, reply, transcript } from "../../support/desk.js";
import { expect, expectAccessible, newId } from "../../support/fixtures.js";
import { openWidget, send, transcript as widgetTranscript } from "../../support/widget.js";
import { CARRIER_HOST } from "./carrier.js";
import { ASTERISK_SIP, test } from "./fixtures.js";
import { useFakeModels } from "./models.js";
import { answer, button, callBar, dialog, expectTalk, expectToHear, press, startTalk } from "./softphone.js";

const toMenu = (target) => ({ kind: "KIND_MENU", target });
const expectWaiting = (line, phones) =>
  expect
    .poll(async () => (await line.waiting()).map(({ customer }) => customer), { timeout: 60_000 })
    .toEqual(phones.map(({ number }) => number));

test.describe("with a mandatory wrap-up", () => {
  test.use({ wrapUp: "mandatory" });

  test("an agent handles a call on a default line, from offer to report", async ({ voice, line, team, cluster }) => {
    const { ada, caller } = await startTalk(voice);
    await expect(callBar(ada)).toContainText(/Good connection|Fair connection/);
    await expect(callBar(ada)).not.toContainText("Recording");

    await press(ada, "Mute");
    await expectToHear(caller, "silence");
    await expectToHear(ada, "caller");
    await press(ada, "Mute");
    await expectTalk(ada, caller);

    await press(ada, "Hold");
    await expectToHear(caller, "music");
    await expectToHear(ada, "silence");
    await press(ada, "Hold");
    await expectTalk(ada, caller);

    await press(ada, "Keypad");
    for (const key of "42#") await button(dialog(ada, "Keypad"), key).click();
    await expect.poll(() => caller.keys).toBe("42#");
    await button(dialog(ada, "Keypad"), "Close").click();

    await press(ada, "Hang up");
    await caller.expectState("idle");
    await button(ada.page, "Finish wrap-up").click();
    await expect.poll(line.tickets).toMatchObject([{ customer: caller.number, queue: team.queue }]);
    const query = { filters: [{ property: "REPORT_GROUPING_QUEUE", values: [team.queue] }] };
    const report = async () => (await cluster.api("ReportService/RunReport", { query })).total.values;
    await expect.poll(report).toMatchObject({ answered: 1, abandoned: 0 });
  });

  test("an erasure during a call removes it and its notes from the browser", async ({ voice, line, cluster }) => {
    const { ada, caller } = await startTalk(voice);
    await ada.page.getByLabel("Call notes").fill("Wants a refund");
    const stored = () => ada.page.evaluate(() => JSON.stringify(localStorage));
    await expect.poll(stored).toContain("Wants a refund");
    const identity = { account: line.account, address: caller.number };
    const { customerId } = (await cluster.api("CustomerService/GetCustomer", { identity })).customer;
    await cluster.api("CustomerService/EraseCustomer", {
      requestId: newId(),
      customerId,
      reason: "The customer asked",
    });
    await caller.expectState("idle");
    await expect(ada.page.getByText("The customer was erased.")).toBeVisible();
    await expect(button(ada.page, "Finish wrap-up")).toBeHidden();
    await expect(ada.page.getByText("does not exist")).toHaveCount(0);
    expect(await stored()).not.toContain("Wants a refund");
  });

  test("a wrap-up posts the call notes, and a follow-up keeps the ticket open", async ({ voice, line }) => {
    const { ada, caller } = await startTalk(voice);
    await ada.page.getByLabel("Call notes").fill("Wants a refund");
    await caller.hangUp();
    await ada.page.getByText("Needs follow-up").click();
    await button(ada.page, "Finish wrap-up").click();
    await expect(ada.page.getByText("stays open for the follow-up")).toBeVisible();
    await expect.poll(() => line.tickets("refund")).toMatchObject([{ status: "TICKET_STATUS_OPEN" }]);
  });
});

test("a call that ends without wrap-up posts its notes, and leaves the list", async ({ voice, line }) => {
  const { ada, caller } = await startTalk(voice);
  await ada.page.getByLabel("Call notes").fill("Wants a refund");
  await caller.hangUp();
  await expect.poll(() => line.tickets("refund")).toHaveLength(1);
  await expect(ada.page.getByText("No longer yours")).toBeHidden();
});

test("a caller who hangs up in the queue leaves it", async ({ voice, line }) => {
  const caller = await voice.call();
  await expectWaiting(line, [caller]);
  await expectToHear(caller, "music");
  await caller.hangUp();
  await expectWaiting(line, []);
});

test("the agent sees what the caller chose and entered in the menu", async ({ voice, line, team, cluster, ended }) => {
  await useFakeModels(cluster, ended);
  const text = "Enter your booking number.";
  const spoken = { text, audioId: await voice.cli("voice", "prompt", "say", text) };
  const options = [{ key: "2", label: "My booking", step: toMenu("Booking number") }];
  const menus = [
    { name: "Topic", prompt: await line.upload("uploaded"), options },
    { name: "Booking number", prompt: spoken },
  ];
  await line.change({ open: toMenu("Topic"), menus });
  await voice.cli("settings", "set", "voice", `recorded_queues=${team.queue}`);
  const ada = await voice.agent("ada");

  const caller = await voice.call();
  await expectToHear(caller, "uploaded");
  await caller.press("2");
  await expectToHear(caller, "synthesized");
  await caller.press("61904#");
  await answer(ada);
  await expectTalk(ada, caller);
  const choices = ada.page.getByRole("list", { name: "Menu choices" }).getByRole("listitem");
  await expect(choices).toHaveText([/Topic.*My booking/, /Booking number.*61904/]);
  await expect(ada.page.getByText("Not verified").first()).toBeVisible();
  await ada.page.getByRole("textbox", { name: "Call notes" }).fill("He wants to fly tomorrow evening.");
  await expectAccessible(ada.page, "call");
  await caller.hangUp();
});

test("unknown keys and silence repeat the question, and then lead to the queue", async ({ voice, line }) => {
  const options = [{ key: "1", label: "Goodbye", step: { kind: "KIND_HANG_UP" } }];
  const menus = [{ name: "Topic", prompt: await line.upload("uploaded"), options }];
  await line.change({ open: toMenu("Topic"), menus });

  const mistaken = await voice.call();
  for (const key of "789") {
    await expectToHear(mistaken, "uploaded");
    expect(await line.waiting()).toEqual([]);
    await mistaken.press(key);
  }
  await expectWaiting(line, [mistaken]);
  await mistaken.hangUp();

  const silent = await voice.call();
  await expectWaiting(line, [silent]);
  expect(await silent.secondsHeard("uploaded"), "three times two seconds").toBeGreaterThan(5);
  await silent.hangUp();
});

test("a callback keeps its position, and the agent calls back", async ({ voice, line }) => {
  await voice.allowCalls();
  await line.change({ waiting: { callbackKey: "1", callbackPrompt: await line.upload("uploaded") } });
  const first = await voice.call();
  await expect.poll(() => first.secondsHeard("uploaded")).toBeGreaterThan(1);
  const second = await voice.call("outsider");
  await expectWaiting(line, [first, second]);
  await first.press("1");
  await first.expectState("idle");
  await expectWaiting(line, [first, second]);

  const ada = await voice.agent("ada");
  await answer(ada, /^Callback for/);
  const callBack = button(ada.page.getByRole("group", { name: "Callback", exact: true }), "Call back");
  await expect(callBack).toBeVisible();
  expect(first.state, "only the agent starts the call").toBe("idle");
  await callBack.click();
  await first.answer();
  expect(first.callerId).toBe(line.number);
  await expectTalk(ada, first);
  await first.hangUp();

  await answer(ada);
  await expectTalk(ada, second);
  await second.hangUp();
});

test("a callback is offered as a call while its customer is on the line again", async ({ voice, line }) => {
  await voice.allowCalls();
  await line.change({ waiting: { callbackKey: "1", callbackPrompt: await line.upload("uploaded") } });
  const first = await voice.call();
  await expect.poll(() => first.secondsHeard("uploaded")).toBeGreaterThan(1);
  await first.press("1");
  await first.expectState("idle");
  const ada = await voice.agent("ada");
  await expect(button(ada.page.getByRole("group", { name: /^Callback for/ }), "Accept")).toBeVisible();

  await first.dial(line.number);
  await button(ada.page.getByRole("group", { name: /^Call from/ }), "Answer").click();
  await expectTalk(ada, first);
  await first.hangUp();
});

test("a voicemail opens a request that its transcript finds", async ({ voice, line, cluster, asterisk, ended }) => {
  await useFakeModels(cluster, ended);
  const caller = await voice.call();
  await expectWaiting(line, [caller]);
  await caller.press("5");
  await expect.poll(asterisk.secondsRecorded, { timeout: 40_000 }).toBeGreaterThan(2);
  await caller.hangUp();

  const found = () => line.tickets("trombone");
  await expect.poll(found, { timeout: 60_000 }).toMatchObject([{ customer: caller.number }]);
  await expect.poll(asterisk.recordings).toEqual([]);

  const [{ ticketId }] = await found();
  const { page } = await voice.staff("ada", `/inbox/all/${ticketId}`);
  await expect(transcript(page)).toContainText("My trombone was left in Lisbon.");
  await page.getByRole("button", { name: /^Play / }).click();
  await expect.poll(() => page.locator("audio").evaluate((audio) => audio.duration)).toBeGreaterThan(1);
});

test("a line forwards to an outside number, or to its queue if that is busy", async ({ voice, line, carrier }) => {
  await voice.allowCalls();
  const outsider = await voice.phone("outsider");
  await line.change({ open: { kind: "KIND_FORWARD", target: outsider.number } });
  const caller = await voice.call();
  await outsider.answer();
  await expectTalk(caller, outsider);
  await outsider.hangUp();
  await caller.expectState("idle");

  await line.change({ open: { kind: "KIND_FORWARD", target: carrier.busyNumber } });
  await caller.dial(line.number);
  await expectWaiting(line, [caller]);
  await caller.hangUp();
});

test("a visitor turns a chat into a call with the same agent", async ({ voice, line, team, cluster }) => {
  await line.change({ webAccounts: [team.account] });
  const ada = await voice.agent("ada");
  const visitor = await voice.headset("visitor");
  const widget = await openWidget(visitor.page, cluster, team.account);
  await send(widget, "This is easier to explain on the phone.");
  await acceptOffer(ada.page);
  const chatUrl = ada.page.url();

  await widget.getByRole("button", { name: /^Call Ada/ }).click();
  await answer(ada);
  await expectTalk(ada, visitor);
  await expectAccessible(visitor.page, "widget-call");
  await button(widget.getByRole("region", { name: "Voice call" }), "Hang up").click();
  await expect(callBar(ada)).toBeHidden();

  await ada.page.goto(chatUrl);
  await reply(ada.page, "Thank you for calling.");
  await expect(widgetTranscript(widget)).toContainText("Thank you for calling.");
  await button(ada.page, "Resolve").click();
});

/** Sends an `INVITE` to the hotline, as a carrier's proxy would, and returns the response. */
async function askHotline(number) {
  const [host, port] = process.env.ANTIPHON_LISTEN_SIP.split(":");
  const socket = createSocket("udp4");
  await once(socket.bind(0, CARRIER_HOST), "listening");
  const lines = [
    `INVITE sip:${number}@${host} SIP/2.0`,
    `Via: SIP/2.0/UDP ${CARRIER_HOST}:${socket.address().port};branch=z9hG4bK${newId()}`,
    `From: <sip:+12025550100@${CARRIER_HOST}>;tag=proxy`,
    `To: <sip:${number}@${host}>`,
    `Call-ID: ${newId()}`,
    "CSeq: 1 INVITE",
    "Max-Forwards: 70",
    "Content-Length: 0",
  ];
  socket.send(`${lines.join("\r\n")}\r\n\r\n`, Number(port), host);
  const [response] = await once(socket, "message");
  socket.close();
  return response.toString();
}

test("the hotline redirects to the Asterisk that answers", async ({ voice, line, cluster }) => {
  const [running, stopped] = [ASTERISK_SIP, "127.0.0.1:9"].map((address) => `sip:${line.number}@${address}`);
  const targets = JSON.stringify([
    { site: "fra", uri: running, weight: 1 },
    { site: "iad", uri: stopped, weight: 100 },
  ]);
  const fields = [`number=${line.number}`, `sources=${CARRIER_HOST}`, `targets=${targets}`];
  await voice.cli("settings", "set", "hotline", line.account, ...fields);
  const responding = async () => JSON.stringify(await cluster.api("HotlineService/ListHotlines"));
  await expect.poll(responding).toContain('"responding":true');
  await expect.poll(async () => (await askHotline(line.number)).match(/(?<=^Contact: <)[^>]*/gm)).toEqual([running]);

  const caller = await voice.call();
  await expectWaiting(line, [caller]);
  await caller.hangUp();
});
