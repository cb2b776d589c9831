// Starts `antiphon dev`, manages a webhook with the CLI, and verifies every delivery's signature.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { promisify } from "node:util";
import { Webhook } from "standardwebhooks";

const [binary, port] = process.argv.slice(2);
const env = { ...process.env, ANTIPHON_ADDR: `127.0.0.1:${port}`, ANTIPHON_TOKEN: "dev" };
const run = async (...args) => (await promisify(execFile)(binary, args, { env })).stdout;
const json = async (...args) => JSON.parse(await run(...args, "--output", "json"));

// The sample conversations of the development cluster produce the events.
const dev = spawn(binary, ["dev", "--port", port], { stdio: ["ignore", "ignore", "inherit"] });
process.on("exit", () => dev.kill("SIGKILL"));
setTimeout(() => assert.fail("timed out"), 120_000);

// The receiver rejects the first business event once, and reports when it arrives again.
const requests = [];
let rejected;
const receiver = createServer(async (request, response) => {
  const delivery = { body: await text(request), headers: request.headers };
  requests.push(delivery);
  if (!rejected && JSON.parse(delivery.body).type !== "webhook.test") {
    rejected = delivery;
    return response.writeHead(503).end();
  }
  response.writeHead(204).end();
  if (delivery.headers["webhook-id"] === rejected?.headers["webhook-id"]) {
    receiver.emit("retried", delivery);
  }
});
const retried = once(receiver, "retried");
await once(receiver.listen(0, "127.0.0.1"), "listening");

await run("status", "--wait", "healthy", "--timeout", "60s");
await assert.rejects(run("webhook", "add", "http://169.254.169.254/"), /no public address/);
const url = `http://localhost:${receiver.address().port}/hidden`;
await assert.rejects(run("webhook", "add", url), /no public address/);
const { webhook, secret } = await json("webhook", "add", url, "--allow-private-host");
assert.equal((await json("webhook", "test", webhook.webhookId)).httpStatus, 204);
const [retry] = await retried;
assert.equal(retry.body, rejected.body);

const verifier = new Webhook(secret);
for (const { body, headers } of requests) {
  const event = verifier.verify(body, headers);
  assert.equal(event.specversion, "1.0");
  assert.equal(event.id, headers["webhook-id"]);
  assert.match(headers["content-type"], /^application\/cloudevents\+json/);
  assert.throws(() => verifier.verify(`${body} `, headers));
}

const { type } = JSON.parse(retry.body);
const tailed = await run("webhook", "events", "--from-start", "--type", type, "--limit", "1");
assert.equal(JSON.parse(tailed).type, type);
assert.doesNotMatch(await run("webhook", "list"), /hidden|whsec_/);
assert.equal((await json("webhook", "replay", webhook.webhookId)).replayed, 0);
await run("webhook", "remove", webhook.webhookId, "--yes");
assert.deepEqual((await json("webhook", "list")).webhooks, []);

console.log("webhooks: ok");
process.exit(0);
