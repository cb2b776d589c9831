// What staff do with calls: transfers, monitoring, desk phones, outbound calls and the test call.

import { expect, expectAccessible } from "../../support/fixtures.js";
import { newNumber, test } from "./fixtures.js";
import {
  answer,
  button,
  callBar,
  dialog,
  expectTalk,
  expectToHear,
  makeCall,
  openPhoneSettings,
  press,
  startTalk,
  transfer,
} from "./softphone.js";

test("a blind transfer gives the caller music, and then the colleague", async ({ voice }) => {
  const { ada, caller } = await startTalk(voice);
  const ben = await voice.agent("ben");
  await transfer(ada, { colleague: "Ben Okafor" });
  await expect(callBar(ada)).toBeHidden();
  await expectToHear(caller, "music");
  await answer(ben);
  await expectTalk(ben, caller);
  await caller.hangUp();
});

test("the caller does not hear a consultation, and then talks to the colleague", async ({ voice }) => {
  const { ada, caller } = await startTalk(voice);
  const ben = await voice.agent("ben");
  await transfer(ada, { colleague: "Ben Okafor", isConsulted: true });
  await answer(ben, /^Consultation about/);
  await expectTalk(ada, ben);
  await expectToHear(caller, "music");
  expect(await caller.secondsHeard("ben")).toBeLessThan(0.2);

  await expect(button(callBar(ada), "Hang up and transfer")).toBeVisible();
  await press(ada, "Complete transfer");
  await expectTalk(ben, caller);
  await expect(ben.page.getByText("No longer yours")).toBeHidden();
  await expect(callBar(ada)).toBeHidden();
  await press(ben, "Hang up");
});

test("an agent consults an outside number, returns, and then transfers the call to it", async ({ voice }) => {
  await voice.allowCalls();
  const { ada, caller } = await startTalk(voice);
  const outsider = await voice.phone("outsider");
  await transfer(ada, { number: outsider.number, isConsulted: true });
  await outsider.answer();
  await expectTalk(ada, outsider);
  await press(ada, "Cancel consultation");
  await outsider.expectState("idle");
  await expectTalk(ada, caller);

  await transfer(ada, { number: outsider.number });
  await outsider.answer();
  await expectTalk(outsider, caller);
  await expect(callBar(ada)).toBeHidden();
  await caller.hangUp();
});

test("a supervisor listens and whispers, and the caller never hears them", async ({ voice }) => {
  const { ada, caller, conversationId } = await startTalk(voice);
  const sue = await voice.staff("sue", `/inbox/all/${conversationId}`);
  await button(sue.page, "Listen").click();
  await expectToHear(sue, "caller and ada");
  await expectTalk(ada, caller);
  await press(sue, "Leave");

  await button(sue.page, "Whisper").click();
  await expectToHear(ada, "caller and sue");
  await expectToHear(sue, "caller and ada");
  await expectToHear(caller, "ada");
  expect(await caller.secondsHeard("sue")).toBeLessThan(0.2);
  await caller.hangUp();
  await expect(callBar(sue)).toBeHidden();
});

test("an agent takes a call on a desk phone", async ({ voice }) => {
  await voice.allowCalls();
  const deskPhone = await voice.phone("deskPhone");
  const ada = await voice.agent("ada");
  const settings = await openPhoneSettings(ada);
  await settings.getByRole("combobox", { name: "Take calls" }).selectOption({ label: "On a desk or mobile phone" });
  await settings.getByRole("textbox", { name: "Phone number" }).fill(deskPhone.number);
  await expectAccessible(ada.page, "phone-settings");
  await button(settings, "Save").click();
  await expect(settings).toBeHidden();

  const caller = await voice.call();
  await answer(ada);
  await expect(callBar(ada)).toContainText("Answer your phone");
  await deskPhone.answer();
  await expectTalk(deskPhone, caller);
  await press(ada, "Hang up");
});

test("an agent calls a customer, who sees the line's number", async ({ voice, line }) => {
  await voice.allowCalls();
  const customer = await voice.phone("caller");
  const ada = await voice.agent("ada");
  await makeCall(ada, customer.number);
  await expect(callBar(ada)).toContainText("Ringing…");
  await customer.answer();
  expect(customer.callerId).toBe(line.number);
  await expectTalk(ada, customer);
  await customer.hangUp();
  await expect.poll(line.tickets).toMatchObject([{ customer: customer.number }]);
});

test("a busy number and one that does not exist each have a clear result", async ({ voice, carrier }) => {
  await voice.allowCalls();
  const ada = await voice.agent("ada");
  const result = ada.page.getByRole("region", { name: "Call result" });
  const results = { [carrier.busyNumber]: "The number is busy.", [newNumber()]: "The number does not exist." };
  for (const [number, text] of Object.entries(results)) {
    await makeCall(ada, number);
    await expect(result).toContainText(text);
    await button(result, "Dismiss").click();
  }
});

test("emergency numbers and prefixes that are not allowed never reach the carrier", async ({ voice, carrier }) => {
  await voice.allowCalls();
  const ada = await voice.agent("ada");
  const form = dialog(ada, "Make a call");
  for (const [number, reason] of [
    ["911", /emergency/i],
    ["112", /emergency/i],
    ["+442079460958", /allowed/i],
  ]) {
    await makeCall(ada, number);
    await expect(form).toContainText(reason);
    await expect(form.getByRole("alert")).toBeVisible();
    await ada.page.keyboard.press("Escape");
  }
  expect([...carrier.dialed]).toEqual([]);
});

test("in a test call, an agent hears their own microphone", async ({ voice }) => {
  const ada = await voice.staff("ada");
  const settings = await openPhoneSettings(ada);
  await button(settings, "Test call").click();
  await expectToHear(ada, "ada");
  await button(settings, "End test call").click();
  await expectToHear(ada, "silence");
});
