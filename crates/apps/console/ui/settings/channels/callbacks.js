// What a channel account offers to customers who do not want to wait.

import { field } from "../../components/forms/draft.js";
import { RevisionForm } from "../../components/page.js";
import { whenLoaded } from "../../components/states.js";
import { connection, newId } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { html } from "../../lib/preact.js";
import { t } from "./messages.js";

/** @param {{account: string}} props */
export function Callback({ account }) {
  const load = () => connection.call("CallbackService/GetCallbackSettings", { account });
  /** @param {callbacks.CallbackSettings} settings @param {Int64} revision */
  const save = (settings, revision) =>
    connection.call("CallbackService/SetCallbackSettings", { requestId: newId(), account, settings, revision });
  const fields = [field("phone", t("offerPhone"), { kind: "flag" })];
  const groups = [{ title: t("phoneCallback"), text: t("phoneCallbackText"), fields }];
  return html`<p class="soft intro">${t("callbacksText")}</p>
    ${whenLoaded(
      useQuery(load, [account]),
      (initial) => html`<${RevisionForm} groups=${groups} initial=${initial} load=${load} save=${save} />`,
    )}`;
}
