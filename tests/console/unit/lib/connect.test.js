// Single requests and streams in the Connect protocol.

import assert from "node:assert/strict";
import { test } from "node:test";

import { serverStream, toApiError, unary } from "../../../../crates/apps/console/ui/lib/api/connect.js";

const call = () =>
  unary("http://node", "TicketService/GetTicket", {}, { token: "", timeoutMs: 60_000 }).catch(toApiError);

function envelope(flags, message) {
  const json = Buffer.from(JSON.stringify(message));
  return [flags, 0, 0, 0, json.length, ...json];
}

test("a refusal keeps its reason, and a proxy's error is a network failure", async (context) => {
  const bodies = ['{"code": "aborted", "reason": "CONFLICT"}', "<h1>Bad gateway</h1>"];
  context.mock.method(globalThis, "fetch", async () => new Response(bodies.shift(), { status: 502 }));
  assert.equal((await call()).reason, "CONFLICT");
  assert.equal((await call()).reason, "NETWORK");
});

test("a proxy's 413 is not a network failure", async (context) => {
  context.mock.method(globalThis, "fetch", async () => new Response("<h1>Too large</h1>", { status: 413 }));
  assert.equal((await call()).reason, "MESSAGE_TOO_LARGE");
});

test("a stream yields messages that arrive byte by byte, and then throws its error", async (context) => {
  const bytes = [
    ...envelope(0, { text: "你好" }),
    ...envelope(0, {}),
    ...envelope(2, { error: { reason: "NOT_LEADER" } }),
  ];
  const body = ReadableStream.from(bytes.map((byte) => Uint8Array.of(byte)));
  context.mock.method(globalThis, "fetch", async () => new Response(body));
  const stream = serverStream("http://node", "AgentService/Watch", {}, { token: "" });
  assert.deepEqual((await stream.next()).value, [{ text: "你好" }]);
  assert.deepEqual((await stream.next()).value, [{}]);
  await assert.rejects(stream.next(), { reason: "NOT_LEADER" });
});

test("a stream yields the messages that arrive with its error", async (context) => {
  const bytes = [
    ...envelope(0, { text: "a" }),
    ...envelope(0, {}),
    ...envelope(2, { error: { reason: "NOT_LEADER" } }),
  ];
  context.mock.method(globalThis, "fetch", async () => new Response(Uint8Array.from(bytes)));
  const stream = serverStream("http://node", "AgentService/Watch", {}, { token: "" });
  assert.deepEqual((await stream.next()).value, [{ text: "a" }, {}]);
  await assert.rejects(stream.next(), { reason: "NOT_LEADER" });
});
