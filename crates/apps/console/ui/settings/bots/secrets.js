// The keys with which bots call other systems.

import { field } from "../../components/forms/draft.js";
import { connection, newId } from "../../lib/api/connection.js";
import { t } from "./messages.js";

/** The field `apiKey`, which is always empty, because a stored key cannot be read. @param {string} hint */
export function keyField(hint) {
  return field("apiKey", t("apiKey"), { hint, attributes: { type: "password", autocomplete: "new-password" } });
}

/** @param {string} name @param {string} value @param {string} endpointUrl The only address that gets the key. */
export function storeKey(name, value, endpointUrl) {
  const secret = { name, value: value.trim(), endpointUrl };
  return connection.call("SecretService/SetSecret", { requestId: newId(), purpose: "SECRET_PURPOSE_BOT", ...secret });
}
