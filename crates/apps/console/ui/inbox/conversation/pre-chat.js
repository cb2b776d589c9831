// What a visitor entered in the widget's pre-chat form.

import { connection } from "../../lib/api/connection.js";
import { dateTime } from "../../lib/format.js";
import { useQuery } from "../../lib/hooks.js";
import { html } from "../../lib/preact.js";
import { fact } from "./facts.js";
import { t } from "./messages.js";
import { Section } from "./section.js";

/** Returns the rows for a list of facts. @param {widget.PreChatForm} [form] */
export function formFacts(form) {
  if (!form) return null;
  const time = dateTime(form.consentWallMs, { year: "numeric", timeZoneName: "short" });
  return [
    ...form.answers.map(({ label, value, kind }) =>
      fact(label, kind === "PRE_CHAT_FIELD_KIND_CHECKBOX" ? t("boxChecked") : value),
    ),
    fact(t("consent"), form.consent && t("consentGiven", { time, text: form.consent })),
  ];
}

/** The form with which a ticket's first conversation began, for as long as it is kept. @param {{conversationId: string}} props */
export function FirstForm({ conversationId }) {
  const query = useQuery(
    (signal) => connection.call("WidgetService/GetVisitorDetails", { conversationId }, { signal }),
    [conversationId],
  );
  const form = query.data?.details?.form;
  if (!form) return null;
  return html`<${Section} title=${t("fromWidget")} aside=${html`<span class="badge outline">${t("unverified")}</span>`}>
    <dl class="facts">${formFacts(form)}</dl>
  <//>`;
}
