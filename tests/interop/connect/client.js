// Runs a customer's chat and a statistics stream over Connect (JSON and binary) and gRPC-Web.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { createFileRegistry, fromBinary } from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";
import { Code, createClient } from "@connectrpc/connect";
import { createConnectTransport, createGrpcWebTransport } from "@connectrpc/connect-web";

const [baseUrl, schema] = process.argv.slice(2);
const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, readFileSync(schema)));
const bearer = (token) => ({ headers: { authorization: `Bearer ${token}` } });
const transports = {
  "Connect JSON": createConnectTransport({ baseUrl }),
  "Connect binary": createConnectTransport({ baseUrl, useBinaryFormat: true }),
  "gRPC-Web": createGrpcWebTransport({ baseUrl }),
};

// A browser cannot stream requests, so it reads the conversation stream as a server stream.
const conversationService = registry.getService("antiphon.api.v1.ConversationService");
conversationService.method.streamConversation.methodKind = "server_streaming";

async function first(stream, wanted) {
  for await (const message of stream) {
    if (wanted(message)) return message;
  }
  assert.fail("the stream ended early");
}

const refusedWith = (code, reason) => (error) => {
  assert.equal(error.code, code, error.message);
  assert.ok(error.details.some((detail) => detail.type === "google.rpc.ErrorInfo"));
  assert.ok(error.details.some((detail) => Buffer.from(detail.value).includes(reason)));
  return true;
};

for (const [name, transport] of Object.entries(transports)) {
  const auth = createClient(registry.getService("antiphon.auth.v1.AuthService"), transport);
  const supervisor = createClient(registry.getService("antiphon.api.v1.SupervisorService"), transport);
  const conversations = createClient(conversationService, transport);
  const visitor = async () => bearer((await auth.createVisitorToken({ account: "web-us" })).token);
  const [ann, eve] = [await visitor(), await visitor()];

  const { conversationId } = await conversations.open({ requestId: randomUUID(), text: "Hello" }, ann);
  const start = { request: { case: "start", value: { conversationId } } };
  let sent;
  await first(conversations.streamConversation(start, ann), ({ response }) => {
    sent ??= conversations.send({ conversationId, requestId: randomUUID(), text: "你好" }, ann);
    return response.case === "item" && response.value.content.value.text === "你好";
  });
  await sent;

  const missing = refusedWith(Code.NotFound, "CONVERSATION_NOT_FOUND");
  await assert.rejects(conversations.getTranscript({ conversationId }, eve), missing);
  await assert.rejects(first(conversations.streamConversation(start, eve), () => true), missing);
  await first(supervisor.watchRealtimeStats({}, bearer("dev")), () => true);
  const denied = refusedWith(Code.PermissionDenied, "PERMISSION_DENIED");
  await assert.rejects(first(supervisor.watchRealtimeStats({}, ann), () => true), denied);
  console.log(`${name}: passed`);
}
process.exit(0);
