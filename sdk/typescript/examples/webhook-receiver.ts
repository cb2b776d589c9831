// Receives webhooks and prints their events. WEBHOOK_SECRET is the secret that this command prints:
//
//   antiphon webhook add http://127.0.0.1:8080/ --allow-private-host --type 'conversation.*'

import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";

import { WebhookVerificationError, verifyWebhook } from "@antiphon/sdk";

const [secret, port] = [process.env.WEBHOOK_SECRET ?? "", Number(process.env.PORT ?? 8080)];

createServer(async (request, response) => {
  try {
    const event = await verifyWebhook(secret, await buffer(request), request.headers);
    // An event can arrive twice. Store `event.id` together with its effect, and skip IDs that you already have.
    console.log(event.type, event.subject);
    response.writeHead(204).end();
  } catch (error) {
    console.error(String(error));
    response.writeHead(error instanceof WebhookVerificationError ? 400 : 500).end();
  }
}).listen(port, "127.0.0.1", () => console.log(`listening on port ${port}`));
