// What a channel needs in the routing configuration: a site, a type, a queue with an agent, and its account.

import { me } from "../../app/session.js";
import { field, valueAt } from "../../components/forms/draft.js";
import { toastError } from "../../components/toast.js";
import { channelTypeName } from "../../inbox/channels/channels.js";
import { connection } from "../../lib/api/connection.js";
import { deriveId, optionsFor, queueName, saveName } from "../../lib/names.js";
import { namesIn } from "../routing/config.js";
import { saveRouting } from "../routing/save.js";
import { setRights } from "../people/rights.js";
import { t } from "./messages.js";

/** @typedef {import("../../components/forms/draft.js").Change} Change */

export const PATH = "/settings/channels";
const FIRST_QUEUE = "support";

/** @param {string} account */
export const channelPath = (account, tab = "") => `${PATH}/${encodeURIComponent(account)}${tab && `/${tab}`}`;

/** Returns the name by which people know a channel type or a provider, such as `WhatsApp`. @param {string} type */
export const typeName = (type) => t.optional(`type-${type}`) ?? channelTypeName(type);

/** Returns the channel type for a kind of channel. @param {string} kind */
const typeOf = (kind) => (kind === "chat" ? "web" : kind);

/** Returns true if a channel type, such as `web` or `web-shop`, is of a kind. @param {unknown} type @param {string} kind */
export const isOfKind = (type, kind) => String(type).split("-")[0] === typeOf(kind);

/** Returns which form fits a channel. @param {channels.Channel} channel */
export function kindOf({ adapter, channel, email }) {
  if (adapter) return email && adapter !== "simulated" ? "email" : "provider";
  if (isOfKind(channel, "email")) return "email";
  if (isOfKind(channel, "voice")) return "line";
  return isOfKind(channel, "chat") ? "chat" : "unconnected";
}

/** Returns true if a channel's customers can ask for a call. @param {channels.Channel} channel */
export const offersCallbacks = (channel) => ["chat", "unconnected"].includes(kindOf(channel));

/** @param {unknown} config @param {"email" | "chat"} kind */
export function accountsOf(config, kind) {
  return namesIn(config, "channel_account").filter((account) =>
    isOfKind(valueAt(config, ["channel_account", account, "channel"]), kind),
  );
}

/** @param {unknown} config @param {string} account */
export const queueOf = (config, account) =>
  String(valueAt(config, ["channel_account", account, "queue"]) ?? defaultQueue(config));

/** Returns the queue that the first channel uses, or else the first queue. @param {unknown} config @returns {string} */
export function defaultQueue(config) {
  const [account = ""] = namesIn(config, "channel_account");
  return String(valueAt(config, ["channel_account", account, "queue"]) ?? namesIn(config, "queue")[0] ?? FIRST_QUEUE);
}

/** @param {unknown} config @param {string} label */
export function queueField(config, label) {
  const queues = new Set([...namesIn(config, "queue"), defaultQueue(config)]);
  return field("queue", label, { options: optionsFor(queues, queueName), attributes: { required: true } });
}

/** Returns the site of new entries: that of this node if it is configured. @param {unknown} config */
function homeSite(config) {
  const own = connection.info.value?.site ?? "";
  const sites = namesIn(config, "site");
  return sites.includes(own) ? own : (sites[0] ?? own);
}

/**
 * Applies `edit`, and first creates the sites, the queue and the agent that an empty configuration lacks.
 * @param {import("../routing/save.js").Edit} edit @param {import("../routing/save.js").Form} [form]
 */
export async function saveWithBasics(edit, form) {
  const { nodes } = await connection.call("ClusterService/GetStatus", {});
  const { timeZone } = Intl.DateTimeFormat().resolvedOptions();
  const user = me();
  const agent = user.agent || user.name;
  let addsAgent = false;
  /** @type {import("../routing/save.js").Edit} */
  function withBasics(config, latest) {
    const lacks = (/** @type {string} */ section) => namesIn(config, section).length === 0;
    addsAgent = lacks("agent");
    const sites = lacks("site") ? [...new Set(nodes.map(({ site }) => site))] : [];
    /** @type {Change[]} */
    const basics = sites.map((site) => ({ path: ["site", site], value: { name: site, time_zone: timeZone } }));
    if (lacks("queue")) basics.push({ path: ["queue", FIRST_QUEUE], value: {} });
    if (addsAgent)
      basics.push({ path: ["agent", agent], value: { name: user.displayName || user.name, site: homeSite(config) } });
    return [...basics, ...edit(config, latest)];
  }
  const saved = await saveRouting(withBasics, form);
  if (addsAgent && !user.agent) await setRights({ ...user, agent });
  return saved;
}

/**
 * Creates a channel account with all that it needs, or changes the queue of an existing one. Resolves to its ID.
 * @param {{kind: string, account?: string, name?: string, queue?: string}} channel `kind` is `chat` or a channel type.
 */
export async function ensureAccount({ kind, account, name = "", queue }) {
  const type = typeOf(kind);
  let id = "";
  await saveWithBasics((config) => {
    const taken = namesIn(config, "channel_account");
    id = account || deriveId(name, kind === "chat" ? "website" : kind, taken);
    const path = ["channel_account", id];
    if (taken.includes(id)) return queue ? [{ path: [...path, "queue"], value: queue }] : [];
    const added = { path, value: { channel: type, site: homeSite(config), queue: queue || defaultQueue(config) } };
    return namesIn(config, "channel").includes(type) ? [added] : [{ path: ["channel", type], value: {} }, added];
  });
  if (!account && name) await saveName("account", id, name).catch(toastError);
  return id;
}
