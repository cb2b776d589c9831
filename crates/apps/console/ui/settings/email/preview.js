// The cards beside the form: the acknowledgment as a customer would get it now, and what is good to know.

import { Field } from "../../components/forms/field.js";
import { ErrorBanner } from "../../components/states.js";
import { plain } from "../../components/text/text.js";
import { connection, sleep } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { html, useRef, useState } from "../../lib/preact.js";
import { Part } from "../step.js";
import { t } from "./messages.js";
import { acknowledgmentOf } from "./values.js";

const TYPING_MS = 250;
const TEXT_LENGTH_MAX = 1_300;

/** @param {import("./values.js").ValueProps & {address: string}} props */
export function Preview({ values, change, address }) {
  const [isEditing, setEditing] = useState(false);
  const request = { acknowledgment: acknowledgmentOf(values), queue: values.queue, senderName: values.senderName };
  const shown = useRef(/** @type {channels.PreviewAcknowledgmentResponse | undefined} */ (undefined));
  const { data, error } = useQuery(
    async (signal) => {
      await sleep(shown.current ? TYPING_MS : 0, signal);
      return connection.call("MailboxService/PreviewAcknowledgment", request, { signal });
    },
    [request],
  );
  // The earlier text stays while the next one loads.
  shown.current = data ?? shown.current;
  const { text = "", standardText = "" } = shown.current ?? {};
  function toggle() {
    // The standard text is stored as an empty one, so that it follows the customer's language.
    if (isEditing && values.text === standardText) change({ text: "" });
    if (!isEditing && !values.text) change({ text: standardText });
    setEditing(!isEditing);
  }
  const edit =
    values.acknowledges &&
    html`<button type="button" class="link sm" onClick=${toggle}>${t(isEditing ? "doneEditing" : "edit")}</button>`;
  const editor = html`<${Field} as="textarea" rows="8" dir="auto" maxlength=${TEXT_LENGTH_MAX} label=${t("text")} hint=${t("textHint")}
    value=${values.text} onInput=${(/** @type {import("./values.js").InputEvent} */ event) => change({ text: event.currentTarget.value })} />`;
  const sample = html`<div class="sample">
    <div><p><b>${plain(values.senderName)}</b></p><p class="muted sm">${plain(address || "support@example.com")}</p></div>
    <p class="medium">${t("sampleSubject")}</p>
    ${text.split(/\n{2,}/).map((paragraph) => html`<p class="soft mail-paragraph" dir="auto">${paragraph}</p>`)}
  </div>`;
  return html`<${Part} title=${t("customersGet")} action=${edit}>
      ${values.acknowledges && isEditing && editor}
      ${values.acknowledges ? sample : html`<p class="soft wrap">${t("noAcknowledgment")}</p>`}
      <${ErrorBanner} error=${error} />
    <//>
    <${Part} title=${t("goodToKnow")}>
      <p class="soft wrap">${t("mailStays")}</p><p class="soft wrap">${t("spamWaits")}</p><p class="soft wrap">${t("moreAddresses")}</p>
    <//>`;
}
