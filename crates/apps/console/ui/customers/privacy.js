// Exports and erases a customer's data.

import { navigate } from "../app/router.js";
import { Dialog, ReasonField } from "../components/dialog.js";
import { Checkbox } from "../components/field.js";
import { icon } from "../components/icon.js";
import { allPages } from "../components/list.js";
import { toast } from "../components/toast.js";
import { readOn } from "../inbox/conversation/reader.js";
import { saveFile } from "../lib/attachments.js";
import { ApiError } from "../lib/connect.js";
import { connection, newId } from "../lib/connection.js";
import { html, useEffect, useMemo, useState } from "../lib/preact.js";
import { IdentityRow } from "./identities.js";
import { t } from "./messages.js";
import { profileName } from "./summary.js";

/** Both calls visit every cell. */
const CALL_MS = 60_000;
/** How long the dialog waits for an erasure, which can outlast a call across continents. */
const ERASURE_MS = 120_000;
const CONSEQUENCES = /** @type {const} */ (["eraseCloses", "eraseDeletes", "eraseHides"]);

/**
 * Reads the profile, the other records and every transcript.
 * @param {string} customerId @param {AbortSignal} signal @param {(progress: {done: number, total: number}) => void} onProgress
 */
async function collect(customerId, signal, onProgress) {
  const pages = await allPages((pageToken) =>
    connection.call("CustomerService/ExportCustomer", { customerId, pageToken }, { signal, timeoutMs: CALL_MS }),
  ).catch((error) => {
    throw error.reason === "NOT_ALLOWED" ? new ApiError({ message: t("exportUnverified") }) : error;
  });
  const ids = new Set(pages.flatMap((page) => page.conversations).map(({ conversationId }) => conversationId));
  const conversations = [];
  for (const id of ids) {
    onProgress({ done: conversations.length, total: ids.size });
    conversations.push(await readOn(id, undefined, signal));
  }
  return { profile: pages[0]?.customer, records: JSON.parse(pages[0]?.recordsJson || "{}"), conversations };
}

/** @param {import("./identity-dialogs.js").Props} props */
export function ExportDialog({ customer, onClose }) {
  const [progress, setProgress] = useState(/** @type {{done: number, total: number} | undefined} */ (undefined));
  const closed = useMemo(() => new AbortController(), []);
  useEffect(() => () => closed.abort(), []);
  async function submit() {
    const data = await collect(customer.customerId, closed.signal, setProgress).finally(() => setProgress(undefined));
    saveFile(new Blob([JSON.stringify(data, null, 2)]), `${customer.customerId}.json`);
  }
  return html`<${Dialog} title=${t("exportTitle", { name: profileName(customer) })} description=${t("exportText")}
    submitLabel=${t("download")} onSubmit=${submit} onClose=${onClose}>
    <p class="soft">${t("exportFiles")} <code class="wrap">antiphon customer export ${customer.customerId}</code></p>
    <p class="muted" role="status">${progress && t("exportProgress", { done: progress.done, count: progress.total })}</p>
  <//>`;
}

/** @param {import("./identity-dialogs.js").Props} props */
export function EraseDialog({ customer, onChange, onClose }) {
  /** @param {Record<string, string>} form */
  async function submit({ reason }) {
    const request = { requestId: newId(), customerId: customer.customerId, reason };
    await connection.call("CustomerService/EraseCustomer", request, { timeoutMs: CALL_MS, patienceMs: ERASURE_MS });
    toast(t("eraseDone"));
    navigate("/customers", { replace: true });
    onChange();
  }
  return html`<${Dialog} danger title=${t("eraseQuestion", { name: profileName(customer) })} description=${t("eraseText")}
    submitLabel=${t("erasePermanently")} onSubmit=${submit} onClose=${onClose}>
    <ul class="consequences">${CONSEQUENCES.map((key) => html`<li class="row top">${icon("circle-x", "s")}${t(key)}</li>`)}</ul>
    <p class="medium">${t("eraseIdentities")}</p>
    <ul class="profile-list">${customer.identities.map((identity) => html`<${IdentityRow} identity=${identity} />`)}</ul>
    <${ReasonField} hint=${t("eraseReasonHint")} />
    <${Checkbox} label=${t("eraseConfirm")} required />
  <//>`;
}
