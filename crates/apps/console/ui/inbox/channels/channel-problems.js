// Tells admins in the inbox which channels need them.

import { hasRole } from "../../app/session.js";
import { icon } from "../../components/icon.js";
import { Problem } from "../../components/problem.js";
import { plain } from "../../components/text/text.js";
import { accountName } from "../../lib/names.js";
import { html } from "../../lib/preact.js";
import { t } from "./channel-messages.js";
import { accounts } from "./channels.js";

/** More would push the tickets off the screen. The Channels page has all. */
const NOTICES_MAX = 3;

/** Leaves out a failure at only some sites, because the others take over. @param {channels.Channel} channel */
function notice({ account, health, problem, webhooks, pollingProblem }) {
  const isDown = health === "CHANNEL_HEALTH_DOWN";
  const shown = problem && (isDown ? problem : (webhooks?.problem ?? pollingProblem));
  if (!shown) return null;
  const title = t(isDown ? "channelStopped" : "channelRefuses", { channel: accountName(account) });
  return html`<details key=${account} class="banner channel-problem ${isDown ? "bad" : "warn"}">
    <summary>${icon("unplug")}<strong class="wrap">${plain(title)}</strong></summary>
    <${Problem} problem=${shown} />
    <a class="link" href="/settings/channels/${encodeURIComponent(account)}">${t("openChannel")}</a>
  </details>`;
}

export function ChannelProblems() {
  return hasRole("ROLE_ADMIN") && accounts.value.map(notice).filter(Boolean).slice(0, NOTICES_MAX);
}
