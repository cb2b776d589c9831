// Reloading after a change, reporting presence, and replacing probes by heartbeats.

import assert from "node:assert/strict";
import { test } from "node:test";

import { PresenceReporter } from "../../../crates/apps/console/ui/app/presence.js";
import { Refresher } from "../../../crates/apps/console/ui/app/refresher.js";
import { ApiError } from "../../../crates/apps/console/ui/lib/api/connect.js";
import { Connection, sleep } from "../../../crates/apps/console/ui/lib/api/connection.js";

const STEP_MS = 100;
const settle = () => new Promise((resolve) => setImmediate(resolve));

/** Stops the clock, and returns a function that advances it. */
function pausedClock(context) {
  context.mock.timers.enable({ apis: ["setTimeout", "Date"], now: 1e12 });
  return async (ms) => {
    await settle();
    for (let passedMs = 0; passedMs < ms; passedMs += STEP_MS) {
      context.mock.timers.tick(STEP_MS);
      await settle();
    }
  };
}

test("changes during a load lead to one more load", async () => {
  const loads = [];
  const refresher = new Refresher(() => new Promise((resolve) => loads.push(resolve)));
  refresher.refresh();
  refresher.refresh();
  await settle();
  refresher.refresh();
  refresher.refresh();
  assert.equal(loads.length, 1);
  loads[0]();
  await settle();
  loads[1]();
  await settle();
  assert.equal(loads.length, 2);
});

test("a failed load is repeated with a growing delay until it succeeds", async (context) => {
  const advance = pausedClock(context);
  const startMs = Date.now();
  const attemptsMs = [];
  new Refresher(async () => {
    if (attemptsMs.push(Date.now() - startMs) < 4) throw new ApiError({ reason: "NETWORK" });
  }).refresh();
  await advance(120_000);
  assert.deepEqual(attemptsMs, [0, 1_000, 3_000, 7_000]);
});

test("a load is not repeated without the permission, or after a stop", async (context) => {
  const advance = pausedClock(context);
  const reasons = [];
  const failing = (reason) =>
    new Refresher(async () => {
      reasons.push(reason);
      throw new ApiError({ reason });
    });
  failing("PERMISSION_DENIED").refresh();
  const stopped = failing("NETWORK");
  stopped.refresh();
  await settle();
  stopped.stop();
  await advance(5_000);
  assert.deepEqual(reasons, ["PERMISSION_DENIED", "NETWORK"]);
});

test("paging through tickets reports only the last", async (context) => {
  const advance = pausedClock(context);
  const reported = [];
  const presence = new PresenceReporter(async ({ ticketId }) => reported.push(ticketId));
  for (const ticketId of ["T1-1", "T1-2", "T1-3"]) {
    presence.set(ticketId, false);
    await advance(100);
  }
  await advance(60_000);
  assert.deepEqual(reported, ["T1-3"]);
});

test("a report waits for the read that is going to change it", async (context) => {
  const advance = pausedClock(context);
  const reported = [];
  const presence = new PresenceReporter(async ({ ticketId }) => reported.push(ticketId));
  presence.repeat();
  presence.waitFor(new Promise((resolve) => setTimeout(resolve, 2_000)));
  await advance(2_000);
  presence.set("T1-1", false);
  await advance(400);
  assert.deepEqual(reported, ["T1-1"]);
});

test("typing is repeated before it lapses, and a new stream learns only what still holds", async (context) => {
  const advance = pausedClock(context);
  const reported = [];
  const presence = new PresenceReporter(async ({ typing }) => reported.push(typing));
  for (let second = 0; second < 13; second++) {
    presence.set("T1-1", true);
    await advance(1_000);
  }
  await advance(60_000);
  presence.repeat();
  await advance(1_000);
  assert.deepEqual(reported, [true, true, true, false]);
});

test("heartbeats replace the probes, and a stream follows them to their node", async (context) => {
  const advance = pausedClock(context);
  const requests = [];
  context.mock.method(globalThis, "fetch", async (url, { signal }) => {
    requests.push(url.replace(/\/antiphon.*\//, " "));
    if (!url.endsWith("WatchInbox")) return Response.json({ endpoints: [], wallMs: Date.now() });
    function start(stream) {
      stream.enqueue(Uint8Array.of(0, 0, 0, 0, 2, ...Buffer.from("{}")));
      signal.addEventListener("abort", () => stream.error(signal.reason));
    }
    return new Response(new ReadableStream({ start }));
  });
  const ended = new AbortController();
  context.after(() => ended.abort());
  const connection = new Connection(["http://a"]);
  connection.heartbeatMethod = "AgentService/Heartbeat";
  await connection.start(ended.signal);
  void connection.stream("InboxService/WatchInbox", Object, Object, ended.signal);
  connection.url.value = "http://b";
  requests.length = 0;

  for (let beat = 0; beat < 6; beat++) {
    await connection.call("AgentService/Heartbeat", {});
    await advance(5_000);
  }
  assert.deepEqual(
    requests.filter((request) => !request.endsWith("Heartbeat")),
    ["http://b WatchInbox"],
  );
  assert.equal(connection.reconnecting.value, false);

  await advance(5_000);
  assert.equal(requests.at(-1), "http://b GetConsoleInfo");
});

test("a call skips all names of a silent site at once", async (context) => {
  const advance = pausedClock(context);
  context.mock.method(globalThis, "fetch", async (url, { signal }) => {
    if (url.startsWith("http://sha")) return Response.json({});
    return new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
  });
  const connection = new Connection(["http://public", "http://fra", "http://sha"]);
  let isAnswered = false;
  void connection.call("AuthService/GetIdentity", {}).then(() => (isAnswered = true));
  await advance(2_000);
  assert.deepEqual([isAnswered, connection.url.value], [true, "http://sha"]);
});

test("a page learns of a new site from the check of a slow call", async (context) => {
  const advance = pausedClock(context);
  const endpoints = [{ site: "sha", url: "http://sha" }];
  context.mock.method(globalThis, "fetch", async (url) => {
    if (!url.endsWith("GetConsoleInfo")) await sleep(2_000);
    return Response.json({ endpoints, publicUrl: "" });
  });
  const connection = new Connection(["http://public", "http://fra"]);
  connection.info.value = { endpoints: [], publicUrl: "" };
  void connection.call("AuthService/GetIdentity", {});
  await advance(3_000);
  assert.deepEqual(connection.info.value.endpoints, endpoints);
});

test("a node that goes silent right after a late response is checked again", async (context) => {
  const advance = pausedClock(context);
  let requests = 0;
  context.mock.method(globalThis, "fetch", async (url, { signal }) => {
    if (url.startsWith("http://sha")) return Response.json({});
    if (requests++ === 0) return sleep(1_200).then(() => Response.json({}));
    return new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
  });
  const connection = new Connection(["http://fra", "http://sha"]);
  void connection.call("AuthService/GetIdentity", {}).then(() => connection.call("AuthService/GetIdentity", {}));
  await advance(3_500);
  assert.equal(connection.url.value, "http://sha");
});

test("a page stays away from a slow node until that has recovered", async (context) => {
  const advance = pausedClock(context);
  let delayMs = 3_000;
  context.mock.method(globalThis, "fetch", async (url) => {
    if (url.startsWith("http://near")) await sleep(delayMs);
    return Response.json({});
  });
  const connection = new Connection(["http://near", "http://far"]);
  async function nodesDuring(seconds) {
    const nodes = [];
    for (let second = 0; second < seconds; second += 2) {
      void connection.call("AuthService/GetIdentity", {});
      await advance(2_000);
      if (connection.url.value !== nodes.at(-1)) nodes.push(connection.url.value);
    }
    return nodes;
  }
  assert.deepEqual(await nodesDuring(50), ["http://far"]);
  delayMs = 100;
  assert.deepEqual(await nodesDuring(30), ["http://far", "http://near"]);
});
