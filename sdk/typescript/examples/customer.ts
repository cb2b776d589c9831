// A customer asks a question, waits for an agent's answer, and ends the chat.

import { Client } from "@antiphon/sdk";

const client = new Client(process.env.ANTIPHON_URL ?? "http://127.0.0.1:7400");
await client.signInAsVisitor({ account: "web-us" });
const chat = await client.openChat({ text: "Where is my parcel?", displayName: "Jo" });
for await (const { author, text } of chat.messages()) {
  console.log(`${author?.displayName}: ${text}`);
  if (author?.kind === "KIND_AGENT") await chat.close();
}
