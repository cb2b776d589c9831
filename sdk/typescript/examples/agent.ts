// An agent accepts every offer and answers every message, until you press Ctrl-C.
// ANTIPHON_TOKEN is an API key with the scope `agents:write`. The default works with `antiphon dev --no-demo`.

import { AntiphonError, Client } from "@antiphon/sdk";

const client = new Client(process.env.ANTIPHON_URL ?? "http://127.0.0.1:7400", { token: process.env.ANTIPHON_TOKEN ?? "dev" });
const agent = await client.logInAgent("noah-bennett");
process.once("SIGINT", () => agent.logOut());

for await (const event of agent.events()) {
  try {
    if (event.type === "offer") {
      await agent.accept(event.offer);
    } else if (event.type === "message" && event.message.author?.kind === "KIND_CUSTOMER") {
      await agent.reply(event.conversationId, `Let me look into "${event.message.text}"`);
    } else if (event.type === "state" && event.conversation.state === "CONVERSATION_STATE_WRAP_UP") {
      await agent.finishWrapUp(event.conversation.conversationId);
    } else if (event.type === "removed") {
      console.log(`finished ${event.conversationId}`);
    }
  } catch (error) {
    // A refusal, such as that of an expired offer, concerns only one conversation.
    if (!(error instanceof AntiphonError)) throw error;
    console.error(error.message);
  }
}
