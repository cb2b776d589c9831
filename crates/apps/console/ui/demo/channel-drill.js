// The buttons that write as the sample customer and take their simulated messenger down.

import { icon } from "../components/icon.js";
import { errorText } from "../components/states.js";
import { useAction, useQuery } from "../lib/hooks.js";
import { html } from "../lib/preact.js";
import { openChat } from "./links.js";
import { t } from "./messages.js";
import { IDENTITIES, askQuestion, listMessages, setOutage, showsDevices } from "./simulation.js";

/** In a narrower window, the open chat would cover the mailbox. */
const ROOM_FOR_CHAT = "(min-width: 1280px)";

export function ChannelDrill() {
  const [asking, switching] = [useAction(), useAction()];
  const messenger = useQuery((signal) => listMessages(IDENTITIES.messenger, signal), [], 3_000);
  const [isDown, error] = [messenger.data?.down ?? false, switching.error ?? asking.error];
  function showDevices() {
    showsDevices.value = true;
    document.querySelector(".company")?.scrollIntoView();
  }
  function ask() {
    showDevices();
    if (!switching.busy) void asking.run(askQuestion);
  }
  async function toggleOutage() {
    showDevices();
    if (!isDown && matchMedia(ROOM_FOR_CHAT).matches) openChat();
    await switching.run(() => setOutage(!isDown));
    messenger.reload();
  }
  return html`<div class="row actions">
      <button type="button" class="btn" aria-busy=${asking.busy} onClick=${ask}>${icon("smartphone")}${t("writeAsLi")}</button>
      <button type="button" class="btn ${isDown ? "" : "danger"}" aria-busy=${switching.busy} onClick=${toggleOutage}>
        ${icon(isDown ? "power" : "unplug")}${t(isDown ? "channelBack" : "channelDown")}
      </button>
    </div>
    ${error && html`<p class="toned warn sm wrap" role="alert">${errorText(error)}</p>`}`;
}
