// How a page reads a stream, and where it reopens one that has ended.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Connection } from "../../../../crates/apps/console/ui/lib/api/connection.js";

const LEADER_CHANGED = { ended: { reason: "ERROR_REASON_NOT_LEADER", retryAfterMs: "150" } };

/** Returns the response of a stream with these messages. */
function streamOf(...messages) {
  const envelopes = messages.map((message) => {
    const json = Buffer.from(JSON.stringify(message));
    const header = Buffer.alloc(5);
    header.writeUInt32BE(json.length, 1);
    return Buffer.concat([header, json]);
  });
  return new Response(Buffer.concat(envelopes));
}

/** Answers a stream's attempts with `responses` and then with an item. Returns the host of each attempt. */
async function hostsTried(context, responses) {
  const hosts = [];
  context.mock.method(globalThis, "fetch", async (url) => {
    hosts.push(new URL(url).host);
    return responses.shift() ?? streamOf({ item: {} });
  });
  const connection = new Connection(["http://near", "http://far"]);
  const reading = new AbortController();
  const stop = () => reading.abort();
  await connection.stream("ConversationService/StreamConversation", () => ({}), stop, reading.signal);
  return hosts;
}

test("a stream reopens at the same node after a leader change", async (context) => {
  assert.deepEqual(await hostsTried(context, [streamOf(LEADER_CHANGED)]), ["near", "near"]);
});

test("a stream moves on if its node cannot reach the new leader", async (context) => {
  const refusal = Response.json({ code: "unavailable", reason: "NOT_LEADER" }, { status: 503 });
  assert.deepEqual(await hostsTried(context, [streamOf(LEADER_CHANGED), refusal]), ["near", "near", "far"]);
});

test("a stream leaves a node that has lost the leader at once", async (context) => {
  const lost = streamOf({ interrupted: { sinceMs: "500" } }, LEADER_CHANGED);
  assert.deepEqual(await hostsTried(context, [lost]), ["near", "far"]);
});

test("responses that arrive together are delivered before the page renders", async (context) => {
  const backlog = [1, 2, 3].map((sequence) => ({ item: { sequence } }));
  context.mock.method(globalThis, "fetch", async () => streamOf(...backlog));
  const reading = new AbortController();
  const events = [];
  function onResponse({ item }) {
    events.push(item.sequence);
    // Preact renders a change in a microtask.
    if (item.sequence === 1) queueMicrotask(() => events.push("render"));
    if (item.sequence === backlog.length) reading.abort();
  }
  const connection = new Connection(["http://near"]);
  await connection.stream("ConversationService/StreamConversation", () => ({}), onResponse, reading.signal);
  assert.deepEqual(events, [1, 2, 3, "render"]);
});
