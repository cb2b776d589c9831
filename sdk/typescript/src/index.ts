// The TypeScript SDK for Antiphon. Start with `Client`.

export type { AgentEvent, AgentSession } from "./agent.js";
export type { Chat } from "./chat.js";
export { type CallOptions, Client, type ClientOptions, type Input, type RequestOf, type ResponseOf } from "./client.js";
export { AntiphonError, type Reason } from "./error.js";
export type * from "./generated/api.js";
export { type WebhookEvent, WebhookVerificationError, verifyWebhook } from "./webhook.js";
