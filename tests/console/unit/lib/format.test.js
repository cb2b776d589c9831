// Numbers, durations and times.

import assert from "node:assert/strict";
import { test } from "node:test";

import {
  UNKNOWN,
  dateTime,
  duration,
  number,
  percent,
  stopwatch,
  time,
} from "../../../../crates/apps/console/ui/lib/format.js";
import { localTime, wallMs } from "../../../../crates/apps/console/ui/schedule/intraday/time.js";

Object.defineProperty(globalThis, "navigator", { value: { languages: ["en-GB"] } });

test("an unknown value is a dash, and zero is not", () => {
  for (const text of [number(undefined), percent(0 / 0), stopwatch(undefined), duration(undefined), dateTime("0")]) {
    assert.equal(text, UNKNOWN);
  }
  assert.deepEqual([number("0"), percent(0), stopwatch(0)], ["0", "0%", "0:00"]);
});

test("a stopwatch shows hours only when there are some", () => {
  assert.deepEqual([-5_000, 3_599_999, "7308000"].map(stopwatch), ["0:00", "59:59", "2:01:48"]);
});

test("a duration is rounded down to its largest unit", () => {
  const texts = [59_999, 60_000, 86_399_000, 172_800_000].map((ms) => duration(ms, "long"));
  assert.deepEqual(texts, ["59 seconds", "1 minute", "23 hours", "2 days"]);
});

test("the browser's region chooses the 24-hour clock", () => {
  assert.equal(time(Date.UTC(2027, 0, 18, 15, 4), { timeZone: "UTC" }), "15:04");
});

test("a local time converts back and forth around a change of daylight-saving time", () => {
  for (const [local, utc] of [
    ["2027-03-28T01:30", "2027-03-28T00:30Z"],
    ["2027-03-28T03:30", "2027-03-28T01:30Z"],
  ]) {
    assert.equal(wallMs(local, "Europe/Berlin"), Date.parse(utc));
    assert.equal(localTime(Date.parse(utc), "Europe/Berlin"), local);
  }
});
