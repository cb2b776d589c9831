// Mistakes that the compiler must reject. This file is not run.

import type { AntiphonError, Client, backup } from "@antiphon/sdk";

declare const client: Client;
declare const error: AntiphonError;
export type Backup = backup.ListBackupsResponse;

// @ts-expect-error The RPC does not exist.
await client.call("SupervisorService/ListNothing");
// @ts-expect-error The field does not exist.
await client.call("ConversationService/Send", { txt: "Hello" });
// @ts-expect-error The response has no such field.
(await client.call("SupervisorService/ListQueues")).agents;
// @ts-expect-error A streaming RPC is not unary.
await client.call("AgentService/AgentSession");
// @ts-expect-error The reason does not exist.
error.reason === "QUEUE_FUL";
