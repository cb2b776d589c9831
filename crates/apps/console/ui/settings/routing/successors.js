// Asks where the tickets of removed queues go.

import { field } from "../../components/forms/draft.js";
import { ask } from "../../components/forms/form-dialogs.js";
import { connection } from "../../lib/api/connection.js";
import { optionsFor, queueName } from "../../lib/names.js";
import { namesIn } from "./config.js";
import { t } from "./messages.js";

/**
 * Applies `toml` through `apply`. If it removes queues that have unresolved tickets, this asks for their successors, and applies it again.
 * @template {{errors: api.ValidationError[]}} R
 * @param {string} toml @param {(moveTickets: Record<string, string>) => Promise<R>} apply @returns {Promise<R>}
 */
export async function withSuccessors(toml, apply) {
  const response = await apply({});
  const removed = response.errors.filter(({ metadata }) => metadata.reason === "openTickets");
  if (removed.length === 0) return response;

  const { json } = await connection.call("ConfigEditorService/EditRoutingConfig", { toml });
  /** @type {import("../../components/forms/draft.js").Option[]} */
  const options = [["", t("chooseQueue")], ...optionsFor(namesIn(JSON.parse(json), "queue"), queueName)];
  // A queue's ID can have dots, which a field's path cannot.
  const fields = removed.map(({ path, metadata: { count } }, at) => {
    const name = queueName(path.at(-1));
    const label = count ? t("moveTickets", { name, count: Number(count) }) : t("moveAnyTickets", { name });
    return field(`queue${at}`, label, { options, attributes: { required: true } });
  });
  const chosen = await ask({
    title: t("successorTitle"),
    description: t("successorText"),
    submitLabel: t("moveAndRemove"),
    initial: /** @type {Record<string, string>} */ ({}),
    fields,
  });
  return apply(Object.fromEntries(removed.map(({ path }, at) => [path.at(-1), chosen[`queue${at}`]])));
}
