// Consulting a colleague inside a conversation, and the last step of a warm transfer.

import { onTopic } from "../../app/changes.js";
import { me } from "../../app/session.js";
import { Dialog } from "../../components/dialog.js";
import { Field } from "../../components/forms/field.js";
import { icon } from "../../components/icon.js";
import { toast, toastError } from "../../components/toast.js";
import { useAction } from "../../lib/hooks.js";
import { html, useEffect, useState } from "../../lib/preact.js";
import { completeWarmTransfer, consult, endConsultation } from "./actions.js";
import { TargetPicker } from "../directory.js";
import { t } from "../messages.js";
import { useReads } from "../thread/reads.js";
import { saved } from "../thread/saved.js";
import { excerpt } from "./work.js";

/** @typedef {import("./work.js").Work} Work */

/** @param {{work: Work, onConsulted: () => void, onClose: () => void}} props */
export function ConsultDialog({ work, onConsulted, onClose }) {
  const [target, setTarget] = useState(/** @type {import("../directory.js").Target | undefined} */ (undefined));
  const submit = (/** @type {Record<string, string>} */ { question = "" }) =>
    consult(work, target?.id ?? "", question.trim()).then(onConsulted);
  return html`<${Dialog} title=${t("consult")} description=${t("consultText")} submitLabel=${t("startConsultation")} disabled=${!target}
    onSubmit=${submit} onClose=${onClose}>
    <${TargetPicker} kind="user" selected=${target} onSelect=${setTarget} />
    <${Field} as="textarea" name="question" rows="2" dir="auto" required label=${t("question")} />
  <//>`;
}

/** @param {{work: Work, consultation: desk.InboxItem, onEnded: () => void}} props */
function Consultation({ work, consultation: { user, userDisplayName }, onEnded }) {
  const action = useAction();
  const name = excerpt(userDisplayName || user);
  const pending = saved(work.id, "warmTransfer");
  const warm = pending?.user === user && pending;
  const end = () => action.run(() => endConsultation(work.id, user).then(onEnded, toastError));
  const complete = () =>
    warm && action.run(() => completeWarmTransfer(work, warm).then(() => toast(t("transferred")), toastError));
  return html`<div class="banner strip violet">
    ${icon("users")}
    <p class="grow wrap"><strong>${t("consulting", { name })}</strong> <span class="soft">${t(warm ? "warmText" : "consultingText")}</span></p>
    <button type="button" class="btn small" aria-busy=${action.busy} onClick=${end}>${t("endConsultation")}</button>
    ${
      warm &&
      html`<button type="button" class="btn small primary" aria-busy=${action.busy}
        onClick=${complete}>${t("completeTransfer")}</button>`
    }
  </div>`;
}

/** Follows the open consultations in the agent's conversation, if they have one. Use it inside a thread. @param {Work | undefined} work */
export function useConsultations(work) {
  const conversationId = work?.id;
  const { read, latest } = useReads();
  const [round, setRound] = useState(0);
  useEffect(() => {
    if (!conversationId) return undefined;
    const controller = new AbortController();
    const { signal } = controller;
    const unsubscribe = onTopic("INBOX_TOPIC_CONSULTATIONS", () =>
      read("DeskService/GetAnnotations", { conversationId }, { signal }),
    );
    return () => {
      unsubscribe();
      controller.abort();
    };
  }, [conversationId, round]);
  const consultations = latest("DeskService/GetAnnotations", { conversationId })?.consultations ?? [];
  const open = consultations.filter((item) => item.user !== me().name);
  return { open, reload: () => setRound((old) => old + 1) };
}

/** @param {{work: Work, consultations: ReturnType<typeof useConsultations>}} props */
export function Consultations({ work, consultations: { open, reload } }) {
  return open.map(
    (consultation) =>
      html`<${Consultation} key=${consultation.user} work=${work} consultation=${consultation} onEnded=${reload} />`,
  );
}
