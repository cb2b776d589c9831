// The channel accounts, and how the console names and marks them.

import { routeName } from "../../components/transcript/delivery.js";
import { icon } from "../../components/icon.js";
import { connection } from "../../lib/api/connection.js";
import { readable } from "../../lib/names.js";
import { html, signal } from "../../lib/preact.js";
import { load, save } from "../../lib/storage.js";
import { t } from "./channel-messages.js";

/** The channels of the sample routing configuration. A name such as `web-demo` counts as `web`. */
const KINDS = /** @type {const} */ (["web", "app", "email", "voice"]);
const LOOKS = /** @type {const} */ ({
  web: { icon: "message-square", tone: "accent" },
  app: { icon: "smartphone", tone: "blue" },
  email: { icon: "mail", tone: "neutral" },
  voice: { icon: "phone", tone: "violet" },
  other: { icon: "message-circle", tone: "teal" },
});

export const accounts = signal(/** @type {channels.Channel[]} */ ([]));

/** Loads the accounts again, and returns them. @param {AbortSignal} [signal] */
export async function refreshAccounts(signal) {
  const { channels } = await connection.call("ChannelService/ListChannels", {}, { signal });
  accounts.value = channels;
  return channels;
}

/** @param {string | undefined} name */
const findAccount = (name) => accounts.value.find(({ account }) => account === name);

/** Returns true if an account is a mailbox. @param {string | undefined} name */
export const isMailbox = (name) => !!findAccount(name)?.email;

/** Returns the accounts that can send mail. */
export const mailboxes = () => accounts.value.filter(({ email }) => email);

const MAILBOX_KEY = "inbox.mailbox";

/** Returns the sender of a new mail: the only mailbox, or the one that was chosen last. Otherwise the author chooses. */
export function usualMailbox() {
  const names = mailboxes().map(({ account }) => account);
  return names.find((name) => names.length === 1 || name === load(MAILBOX_KEY, "")) ?? "";
}

/** @param {string} account */
export const rememberMailbox = (account) => save(MAILBOX_KEY, account);

/** @param {channels.Channel} found */
function kindOf({ adapter, channel }) {
  const kind = KINDS.find((known) => known === adapter || known === channel.split("-")[0]);
  return kind && (!adapter || kind === "email") ? kind : "other";
}

/** Returns true if an account is the company's own website or app, whose backend signs customers in. @param {string} account */
export function isWebOrApp(account) {
  const found = findAccount(account);
  return !!found && ["web", "app"].includes(kindOf(found));
}

/** Returns true if nothing can be sent through a channel. @param {channels.ChannelHealth} health */
export function isOut(health) {
  return health === "CHANNEL_HEALTH_DOWN" || health === "CHANNEL_HEALTH_DISABLED";
}

/** Returns the name of an account's channel, such as `WeChat`, or an empty string if it is unknown. @param {string | undefined} account */
export function channelName(account) {
  const found = findAccount(account);
  if (!found) return "";
  if (found.adapter) return routeName({ displayName: found.displayName, isWidget: false });
  const kind = kindOf(found);
  return kind === "other" ? readable(found.channel) : t(kind);
}

/** Names a channel of the routing configuration, such as `web` or `web-shop`. @param {string} channel */
export function channelTypeName(channel) {
  const [first, ...rest] = channel.split("-");
  const kind = KINDS.find((known) => known === first);
  if (!kind) return readable(channel);
  return rest.length > 0 ? `${t(kind)} (${rest.join(" ")})` : t(kind);
}

/** Returns the icon of an account's channel, for the start of a row. @param {string} account */
export function channelTile(account) {
  const found = findAccount(account);
  const look = LOOKS[found ? kindOf(found) : "other"];
  return html`<span class="tile ${look.tone}">${icon(look.icon)}</span>`;
}
