// An agent's load in the words that people use. Capacity units are for routing only.

import { number } from "../lib/format.js";
import { t } from "./messages.js";

/** Returns a text such as "1 of 4 chats". @param {api.AgentSummary} agent */
export const chatLoad = ({ chats, chatsMax }) => t("chatLoad", { chats: number(chats), count: chatsMax });
