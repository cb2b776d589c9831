// Reading and editing the routing configuration.

import { valueAt } from "../../components/forms/draft.js";
import { connection } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { accountName, agentName, hoursName, queueName, readable, siteName, skillName } from "../../lib/names.js";

/** @typedef {{version: Int64, toml: string}} Version */
/** A version with its TOML as an object. @typedef {Version & {config: unknown}} Routing */

/** Returns the active version. @returns {Promise<Routing>} */
export async function loadRouting() {
  const { version, toml } = await connection.call("ClusterService/GetRoutingConfig", {});
  const { json } = await connection.call("ConfigEditorService/EditRoutingConfig", { toml });
  return { version, toml, config: JSON.parse(json) };
}

export function useRouting() {
  return useQuery(loadRouting, []);
}

/** The function that names the entries of each section. */
const NAMES = new Map([
  ["queue", queueName],
  ["skill", skillName],
  ["hours", hoursName],
  ["site", siteName],
  ["agent", agentName],
  ["channel_account", accountName],
]);

/** Returns the name that people know an entry by. @param {string} section @param {string} id */
export const entryName = (section, id) => (NAMES.get(section) ?? readable)(id);

/** Returns the sorted IDs in a section, such as `queue`. @param {unknown} config @param {string} section */
export function namesIn(config, section) {
  return Object.keys(Object(valueAt(config, [section]))).sort();
}

/**
 * Returns the text with the changes applied, and everything else as it was.
 * @param {string} toml @param {import("../../components/forms/draft.js").Change[]} changes
 */
export async function editToml(toml, changes) {
  const edits = changes.map(({ path, value }) => ({ path, valueJson: JSON.stringify(value) ?? "" }));
  return (await connection.call("ConfigEditorService/EditRoutingConfig", { toml, edits })).toml;
}

/** @param {string} toml @param {AbortSignal} [signal] */
export function checkToml(toml, signal) {
  return connection.call("ClusterService/CheckRoutingConfig", { toml }, { signal });
}
