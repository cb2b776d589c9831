// The button that starts a surge of chats on Frankfurt's website.
//
// The page plays the customers. The `surge` module of `antiphon dev` recognizes their account and queue, and calls agents in.

import { icon } from "../components/icon.js";
import { errorText } from "../components/states.js";
import { connection, newId, sleep } from "../lib/api/connection.js";
import { useAction } from "../lib/hooks.js";
import { html, useState } from "../lib/preact.js";
import { SignInLink } from "./links.js";
import { t } from "./messages.js";

const CUSTOMERS = 40;
const INTERVAL_MS = 1_000;
const GIVEN_NAMES = ["Amira", "Ben", "Carla", "David", "Elif", "Finn", "Greta", "Hugo"];
const FAMILY_NAMES = ["Adler", "Costa", "Novak", "Okafor", "Walsh"];

/** Opens a chat. The start of the customer's ID selects the sample dialogue that the agent plays. @param {number} number */
function openChat(number) {
  const request = {
    requestId: newId(),
    account: "web-de",
    queue: "travel-en",
    customer: `demo-1-${newId().slice(0, 8)}`,
    displayName: `${GIVEN_NAMES[number % GIVEN_NAMES.length]} ${FAMILY_NAMES[number % FAMILY_NAMES.length]}`,
    language: "en",
    text: "My flight tomorrow was moved by six hours. Can I get on an earlier one?",
  };
  return connection.call("ConversationService/Open", request);
}

export function Surge() {
  const action = useAction();
  const [opened, setOpened] = useState(0);
  async function start() {
    // A conversation is shown with the site that received it.
    connection.prefer("fra");
    for (let number = 0; number < CUSTOMERS; number++) {
      await Promise.all([openChat(number), sleep(INTERVAL_MS)]);
      setOpened(number + 1);
    }
  }
  return html`<div class="row actions">
      <button type="button" class="btn" aria-busy=${action.busy} onClick=${() => action.busy || action.run(start)}>
        ${icon("trending-up")}${t("surgeButton")}
      </button>
      <${SignInLink} user="supervisor" next="/wallboard" class="btn ghost">${t("surgeWatch")}<//>
    </div>
    ${opened > 0 && html`<p class="muted sm num">${t("surgeProgress", { opened, total: CUSTOMERS })}</p>`}
    ${action.error && html`<p class="toned warn sm wrap" role="alert">${errorText(action.error)}</p>`}`;
}
