// The model behind the weekly grid of opening hours.

import assert from "node:assert/strict";
import { test } from "node:test";

import { addDays } from "../../../../crates/apps/console/ui/lib/dates.js";
import { DAYS, findProblem, fromRules, toRules } from "../../../../crates/apps/console/ui/settings/hours/model.js";

const office = DAYS.map((day) => `${day} 09:00-17:00`);
const problemOf = (week, holidays = []) => findProblem({ week, holidays })?.problem;

test("breaks, nights, whole days and holidays survive the grid", () => {
  const schedule = fromRules([
    ...["mon", "tue", "wed", "thu"].map((day) => `${day} 08:00-12:00, 13:30-18:00`),
    "fri 21:00-02:00",
    "sat 00:00-24:00",
    "sun closed",
    "2027-12-24 08:00-12:00",
    "2027-12-25 closed",
    "2027-12-26 closed",
  ]);
  assert.equal(findProblem(schedule), undefined);
  assert.deepEqual(toRules(schedule), [
    "mon, tue, wed, thu 08:00-12:00, 13:30-18:00",
    "fri 21:00-02:00",
    "sat 00:00-24:00",
    "2027-12-24 08:00-12:00",
    "2027-12-25..2027-12-26 closed",
  ]);
});

test("holidays keep their names and repeat every year", () => {
  const yearly = ["*-02-29 closed", "*-12-25 closed # Xmas 10:00-12:00 #1", "*-12-26 closed # Xmas 10:00-12:00 #1"];
  const schedule = fromRules([...office, `${new Date().getFullYear()}-12-25 09:00-12:00 # Sale`, ...yearly]);
  assert.equal(findProblem(schedule), undefined);
  assert.deepEqual(toRules(schedule).slice(1), [
    "*-02-29 closed",
    `${new Date().getFullYear()}-12-25 09:00-12:00 # Sale`,
    "*-12-25..*-12-26 closed # Xmas 10:00-12:00 #1",
  ]);
});

test("many holidays fit the server's limits on rules", () => {
  const dates = Array.from({ length: 700 }, (_, at) => `${addDays("2027-01-01", 2 * at)} closed`);
  const rules = toRules(fromRules([...office, ...dates]));
  assert.ok(rules.length <= 128 && rules.every((rule) => rule.length <= 512));
});

test("a schedule that the server would refuse has a problem", () => {
  const { week } = fromRules(office);
  const closed = (first, last = "") => ({ first, last, periods: [] });
  assert.equal(problemOf([[...week[0], { from: "08:00", until: "09:30" }]]), "overlap");
  assert.equal(problemOf([[{ from: "09:00", until: "09:00" }]]), "sameTimes");
  assert.equal(problemOf([[]]), "neverOpen");
  assert.equal(problemOf(week, [closed("2027-12-26", "2027-12-24")]), "badRange");
  assert.equal(problemOf(week, [closed("2027-12-25"), closed("2027-12-24", "2027-12-26")]), "listedTwice");
});
