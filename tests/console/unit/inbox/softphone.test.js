// The softphone's decisions, and the rating of a connection.

import assert from "node:assert/strict";
import { test } from "node:test";

import {
  audioStep,
  dialable,
  failureOf,
  findCurrent,
  hasLeftUser,
  isPhoneNumber,
  offerKind,
  owesCallback,
  ringingFirst,
  statusOf,
  withCalls,
} from "../../../../crates/apps/console/ui/inbox/voice/model.js";
import { microphoneProblem, rateQuality } from "../../../../crates/apps/console/ui/lib/webrtc.js";

const part = (role, rest = {}) => ({ participation: { role: `ROLE_${role}`, leg: 0, onPhone: false, ...rest } });
const call = (rest = {}) => ({ callId: "a", conversationId: "main", state: "CALL_STATE_TALKING", ...rest });
const readings = (byId) => new Map(Object.entries(byId));
const ENDED = { state: "CALL_STATE_ENDED" };

test("the current call is a live one in which the user takes part, and their own comes first", () => {
  const [own, monitored] = [call(part("AGENT")), call({ callId: "b", conversationId: "other", ...part("LISTENING") })];
  assert.equal(findCurrent(readings({ main: [call(), call({ ...part("AGENT"), ...ENDED })] })), undefined);
  assert.equal(findCurrent(readings({ other: [monitored] })).call, monitored);
  assert.equal(findCurrent(readings({ other: [monitored], main: [own] })).call, own);
});

test("a consulted colleague's call moves to its own conversation with the transfer", () => {
  const inBoth = (role) => readings({ main: [call(part(role))], consult: [call(part(role))] });
  assert.equal(findCurrent(inBoth("CONSULTED")).listedIn, "consult");
  assert.equal(findCurrent(inBoth("AGENT")).listedIn, "main");
});

test("a call that was cut off gives way to a later one, and to its callback once the audio is gone", () => {
  const cutOff = call({ ...part("AGENT"), state: "CALL_STATE_CUT_OFF", callbackOwed: true });
  const later = call({ callId: "b", ...part("AGENT") });
  assert.equal(findCurrent(readings({ main: [cutOff] }), "a").call, cutOff);
  assert.equal(findCurrent(readings({ main: [cutOff] })), undefined);
  assert.equal(findCurrent(readings({ main: [cutOff, later] }), "a").call, later);
  assert.equal(findCurrent(readings({ main: [cutOff, { ...later, ...ENDED }] }), "a"), undefined);
  assert.equal(owesCallback([cutOff], false), true);
  assert.equal(owesCallback([cutOff, later], true), false);
  assert.equal(owesCallback([call(ENDED)], true), true);
  assert.equal(owesCallback([call(ENDED)], false), false);
});

test("a ringing call comes before mails and callbacks, which keep their order", () => {
  const offer = (thread, asynchronous) => ({ conversation: { thread, asynchronous } });
  const [mail, callback, ringing] = [offer("mail", true), offer("call:a", true), offer("call:b", false)];
  assert.deepEqual(ringingFirst([mail, callback, ringing]), [ringing, mail, callback]);
});

test("the steps of a call stand between the timeline's rows in the order of time", () => {
  const ended = call({ ...ENDED, startedWallMs: 1, events: [{ wallMs: 2 }, { wallMs: 4 }], endedWallMs: 6 });
  const shown = withCalls([3, 7], [ended], (wallMs) => wallMs);
  const times = shown.map((row) => row.steps?.map(({ wallMs }) => wallMs) ?? row);
  assert.deepEqual(times, [[1, 2], 3, [4, 6], 7]);
  assert.deepEqual([shown[0].isFirst, shown[2].isFirst], [true, false]);
});

test("a poll that fails never ends a call", () => {
  const previous = { call: call(part("AGENT")), listedIn: "main" };
  assert.equal(hasLeftUser(previous, readings({}), 600_000), false);
  assert.equal(hasLeftUser(previous, readings({ other: [] }), 600_000), false);
  assert.equal(hasLeftUser(previous, readings({ main: [call(ENDED)] }), 0), true);
  assert.equal(hasLeftUser(previous, readings({ main: [call()] }), 0), true);
});

test("a consulted colleague keeps the audio while the call is handed to them, but not after a cancellation", () => {
  const previous = { call: call(part("CONSULTED")), listedIn: "consult" };
  assert.equal(hasLeftUser(previous, readings({ consult: [] }), 1_000), false);
  assert.equal(hasLeftUser(previous, readings({ consult: [] }), 5_000), true);
  assert.equal(hasLeftUser(previous, readings({ consult: [call()] }), 1_000), true);
});

test("a tab joins when the call has no connection or its own has failed, and yields to another tab", () => {
  const step = (leg, own) => audioStep(call(part("AGENT", { leg })), own, false);
  assert.equal(step(0, { leg: 0, state: "none" }), "join");
  assert.equal(step(3, { leg: 3, state: "open" }), "keep");
  assert.equal(step(3, { leg: 3, state: "none" }), "join");
  assert.equal(step(0, { leg: 3, state: "open" }), "join");
  assert.equal(step(4, { leg: 3, state: "open" }), "elsewhere");
  assert.equal(step(4, { leg: 0, state: "none" }), "elsewhere");
  assert.equal(step(4, { leg: 0, state: "joining" }), "keep");
});

test("a browser stays out of a call on a phone, unless it monitors", () => {
  const none = { leg: 0, state: "none" };
  assert.equal(audioStep(call(part("AGENT")), none, true), "phone");
  assert.equal(audioStep(call(part("AGENT", { leg: 2, onPhone: true })), none, false), "phone");
  assert.equal(audioStep(call(part("LISTENING")), none, true), "join");
});

test("the audio is left alone while Asterisk does not answer", () => {
  const cutOff = call({ ...part("AGENT"), state: "CALL_STATE_CUT_OFF" });
  assert.equal(audioStep(cutOff, { leg: 3, state: "open" }, false), "keep");
  assert.equal(statusOf(cutOff, "here", "connected", true), "unreachable");
});

test("the status names what keeps the user from talking to the customer", () => {
  const status = (rest, place = "here", audio = "connected") =>
    statusOf(call({ ...part("AGENT"), ...rest }), place, audio, true);
  assert.equal(status({}), undefined);
  assert.equal(status({ held: true }), "onHold");
  assert.equal(status({ held: true }, "here", "interrupted"), "reconnecting");
  assert.equal(status({ held: true, consultation: { connected: false } }), "calling");
  assert.equal(status({ held: true, consultation: { connected: true } }), "talkingTo");
  assert.equal(status({ state: "CALL_STATE_RINGING" }), "ringing");
  assert.equal(status({}, "phone", "none"), "answerPhone");
  assert.equal(status(part("AGENT", { connected: true }), "phone", "none"), undefined);
  assert.equal(status({}, "elsewhere", "none"), "elsewhere");
});

test("offers, outcomes and numbers are distinguished", () => {
  assert.equal(offerKind({ thread: "call:c1-0a", asynchronous: false }), "call");
  assert.equal(offerKind({ thread: "call:c1-0a", asynchronous: true }), "callback");
  assert.equal(offerKind({ thread: "consult:c1-0a-2", asynchronous: false }), "consultation");
  assert.equal(failureOf("CALL_OUTCOME_BUSY"), "CALL_OUTCOME_BUSY");
  assert.equal(failureOf("CALL_OUTCOME_HUNG_UP"), undefined);
  assert.equal(dialable("\u202a+44 (0)20 7946–0958"), "+442079460958");
  assert.deepEqual(["+442079460958", "withheld:0a", "02079460958"].map(isPhoneNumber), [true, false, false]);
});

test("a connection is rated by its latest packets, not by its history", () => {
  const before = { received: 1000, lost: 500, jitterMs: 5, roundTripMs: 40 };
  const rate = (changes) => rateQuality(before, { ...before, received: 1100, ...changes });
  assert.equal(rate({}), "good");
  assert.equal(rate({ lost: 504 }), "fair");
  assert.equal(rate({ lost: 520 }), "poor");
  assert.equal(rate({ roundTripMs: 700 }), "poor");
  assert.equal(rate({ received: 1000 }), undefined);
});

test("a microphone's failure is explained", () => {
  assert.equal(microphoneProblem("NotAllowedError"), "MICROPHONE_DENIED");
  assert.equal(microphoneProblem("NotFoundError"), "MICROPHONE_MISSING");
  assert.equal(microphoneProblem("NotReadableError"), "MICROPHONE_BUSY");
});
