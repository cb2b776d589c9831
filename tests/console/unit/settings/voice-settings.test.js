// Checks the conversions behind the form of a phone line.

import assert from "node:assert/strict";
import { test } from "node:test";

import {
  configCommand,
  freeKeys,
  fromForm,
  isWithin,
  toForm,
} from "../../../../crates/apps/console/ui/settings/voice/model.js";
import { encodeWav } from "../../../../crates/apps/console/ui/settings/voice/wav.js";

const step = (kind, target = "") => ({ kind, target, language: "" });
const prompt = { audioId: "a1", text: "Press 1" };
const line = {
  numbers: ["+4930123456"],
  open: { ...step("KIND_MENU", "Main"), prompt },
  closed: step("KIND_FORWARD", "+4940123456"),
  menus: [
    {
      name: "Main",
      prompt,
      options: [{ key: "1", label: "Again", step: step("KIND_MENU", "Main") }],
      otherwise: step("KIND_QUEUE", "Main"),
    },
  ],
  waiting: { announcePosition: true, music: prompt },
};
const sent = (form) => JSON.parse(JSON.stringify(fromForm(form)));

test("an unchanged form saves the same line, without empty prompts", () => {
  assert.deepEqual(sent(toForm(line)), line);
});

test("a missing step shows its default", () => {
  const form = toForm({ closed: step("KIND_UNSPECIFIED") });
  assert.deepEqual([form.open.kind, form.closed.kind], ["KIND_QUEUE", "KIND_VOICEMAIL"]);
});

test("renaming a menu keeps the steps that lead to it, and leaves a queue of the same name alone", () => {
  const form = toForm(line);
  form.menus[0].name = " Topic ";
  const { open, menus } = sent(form);
  assert.deepEqual([open.target, menus[0].name, menus[0].options[0].step.target], ["Topic", "Topic", "Topic"]);
  assert.equal(menus[0].otherwise.target, "Main");
});

test("a menu offers only the keys that it does not use", () => {
  assert.equal(freeKeys(toForm(line).menus[0]).join(""), "234567890*#");
});

test("an error belongs to its field and to no neighbor", () => {
  assert.ok(isWithin("line.menus[0].options[1].step.target", "menus.0.options.1.step.target"));
  assert.ok(isWithin("line.waiting.callback_prompt.audio_id", "waiting.callbackPrompt"));
  assert.ok(isWithin("settings.allowed_prefixes[2]", "allowedPrefixes"));
  assert.ok(!isWithin("line.menus[10].name", "menus.1"));
  assert.ok(!isWithin("line.menus[0].prompt", "menus.0.options.0.step.prompt"));
});

test("the configuration command has the server's address and its unusual ports", () => {
  const start = "antiphon voice config fra --dir /etc/asterisk --address";
  const end = "--node NODES_CIDR --trunk TRUNK_HOST";
  const usual = { site: "fra", ariUrl: "http://pbx.example.com:8088", sipAddress: "pbx.example.com:5060" };
  assert.equal(configCommand(usual), `${start} ASTERISK_IP ${end}`);
  const moved = { site: "fra", ariUrl: "http://10.1.0.5:9088", sipAddress: "10.1.0.5:5070" };
  assert.equal(configCommand(moved), `${start} 10.1.0.5 --ari-port 9088 --sip-port 5070 ${end}`);
});

test("audio becomes an 8 kHz mono WAV file, mixed and clipped", () => {
  const wav = Buffer.from(encodeWav([Float32Array.of(1, 1.5, -2), Float32Array.of(0, 1.5, -2)]));
  const header = "52494646 2a000000 57415645 666d7420 10000000 0100 0100 401f0000 803e0000 0200 1000 64617461 06000000";
  assert.equal(wav.subarray(0, 44).toString("hex"), header.replaceAll(" ", ""));
  assert.deepEqual(
    [44, 46, 48].map((at) => wav.readInt16LE(at)),
    [16384, 32767, -32767],
  );
});
