// The dialogs that dial a number, transfer the call, send tones, and confirm signing out.

import { signOut } from "../../app/session.js";
import { Dialog } from "../../components/dialog.js";
import { Checkbox, Field } from "../../components/forms/field.js";
import { toast } from "../../components/toast.js";
import { ApiError } from "../../lib/api/connect.js";
import { connection, newId } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { accountName } from "../../lib/names.js";
import { html, useLayoutEffect, useRef, useState } from "../../lib/preact.js";
import { transfer } from "../agent/actions.js";
import { findWork } from "../agent/store.js";
import { excerpt } from "../agent/work.js";
import { drained } from "../composer/sending/outbox.js";
import { TargetPicker } from "../directory.js";
import { t as inbox } from "../messages.js";
import { control, startCall } from "./actions.js";
import { link } from "./audio.js";
import { t } from "./messages.js";
import { dialable, isPhoneNumber } from "./model.js";
import { postCallNotes } from "./notes.js";
import { softphone } from "./softphone.js";
import { pollNow } from "./store.js";

/** @typedef {import("../directory.js").Target} Target */

const KEYS = [..."123456789*0#"];
const TRANSFER_KINDS = /** @type {const} */ (["colleague", "queue", "outsideNumber"]);

/** The required field `number`. @param {{value: string, onChange: (value: string) => void}} props */
export function NumberField({ value, onChange }) {
  return html`<${Field} label=${t("number")} hint=${t("numberHint")} name="number" type="tel" dir="ltr" required maxlength="40"
    autocomplete="off" autofocus value=${value}
    onInput=${(/** @type {{currentTarget: HTMLInputElement}} */ event) => onChange(event.currentTarget.value)} />`;
}

/** Names the field in the errors about a number. */
export const numberLabels = () => ["number", "phone"].map((name) => ({ path: [name], label: t("number") }));

/** Returns a profile's first phone number, or an empty string. @param {customers.Customer | undefined} customer */
export const numberOf = (customer) => customer?.identities.find(({ address }) => isPhoneNumber(address))?.address ?? "";

/** @param {{callee: import("./actions.js").Callee, identity?: customers.IdentityKey, onClose: () => void}} props */
export function DialDialog({ callee, identity, onClose }) {
  const [typed, setTyped] = useState(callee.number || undefined);
  const profile = useQuery(
    async (signal) =>
      identity && !callee.number ? connection.call("CustomerService/GetCustomer", { identity }, { signal }) : undefined,
    [],
  );
  // Submitting again after an unknown outcome repeats the request.
  const attempt = useRef({ values: "", requestId: "" }).current;
  /** @param {Record<string, string>} form */
  function submit({ number, account }) {
    const values = JSON.stringify([number, account]);
    if (values !== attempt.values) Object.assign(attempt, { values, requestId: newId() });
    return startCall({ ...callee, number, account }, attempt.requestId);
  }
  const lines = softphone.value?.lines ?? [];
  return html`<${Dialog} title=${t("makeCall")} description=${callee.displayName && excerpt(callee.displayName)} submitLabel=${t("call")}
    fields=${numberLabels()} onSubmit=${submit} onClose=${onClose}>
    <${NumberField} value=${typed ?? numberOf(profile.data?.customer)} onChange=${setTyped} />
    ${
      lines.length > 1 &&
      html`<${Field} as="select" name="account" label=${t("callFrom")}>
        ${lines.map(
          ({ account, callerId }) =>
            html`<option key=${account} value=${account} defaultSelected=${account === callee.account}>${accountName(account)} · ${callerId}</option>`,
        )}
      <//>`
    }
  <//>`;
}

/** Hands the call to a queue or a colleague at once. @param {voice.Call} call @param {"toQueue" | "toAgent"} field @param {Target} target */
async function transferBlind(call, field, target) {
  const work = findWork(call.conversationId);
  if (!work) throw new ApiError({ reason: "NOT_OWNER" });
  await transfer(work, { [field]: target.id });
  pollNow();
  toast(inbox("transferredTo", { name: excerpt(target.name) }));
}

/** @param {{call: voice.Call, onClose: () => void}} props */
export function TransferDialog({ call, onClose }) {
  const [kind, setKind] = useState(/** @type {(typeof TRANSFER_KINDS)[number]} */ ("colleague"));
  const [target, setTarget] = useState(/** @type {Target | undefined} */ (undefined));
  const [number, setNumber] = useState("");
  const [wantsTalk, setWantsTalk] = useState(false);
  const [isOutside, talksFirst] = [kind === "outsideNumber", wantsTalk && kind !== "queue"];
  async function submit() {
    if (isOutside)
      return control(call, talksFirst ? "CALL_ACTION_CONSULT" : "CALL_ACTION_TRANSFER_TO_NUMBER", {
        number: dialable(number),
      });
    if (!target) return undefined;
    if (talksFirst) return control(call, "CALL_ACTION_CONSULT", { agent: target.id });
    return transferBlind(call, kind === "queue" ? "toQueue" : "toAgent", target);
  }
  /** @param {typeof kind} choice */
  function choose(choice) {
    setKind(choice);
    setTarget(undefined);
  }
  const queue = kind === "queue" ? "" : findWork(call.conversationId)?.summary.queue;
  return html`<${Dialog} title=${t("transferTitle")} submitLabel=${t(talksFirst ? "call" : "transfer")} disabled=${!isOutside && !target}
    fields=${numberLabels()} onSubmit=${submit} onClose=${onClose}>
    <div class="segments" role="group" aria-label=${inbox("transferTo")}>
      ${TRANSFER_KINDS.map((choice) => html`<button type="button" aria-pressed=${choice === kind} onClick=${() => choose(choice)}>${t(choice)}</button>`)}
    </div>
    ${
      isOutside
        ? html`<${NumberField} value=${number} onChange=${setNumber} />`
        : html`<${TargetPicker} key=${kind} kind=${kind === "queue" ? "queue" : "agent"} queue=${queue} selected=${target} onSelect=${setTarget} />`
    }
    ${
      kind !== "queue" &&
      html`<div>
        <${Checkbox} label=${t("talkFirst")} checked=${wantsTalk} onChange=${() => setWantsTalk(!wantsTalk)} />
        <p class="muted sm">${t("talkFirstHint")}</p>
      </div>`
    }
  <//>`;
}

/** @param {{onClose: () => void}} props */
export function KeypadDialog({ onClose }) {
  const [sent, setSent] = useState("");
  /** @param {string} key */
  function press(key) {
    if (link.peek()?.sendTone(key)) setSent((old) => (old + key).slice(-24));
    else toast(t("toneFailed"), "bad");
  }
  useLayoutEffect(() => {
    /** @param {KeyboardEvent} event */
    function onKeyDown({ key, repeat, ctrlKey, metaKey }) {
      if (KEYS.includes(key) && !repeat && !ctrlKey && !metaKey) press(key);
    }
    addEventListener("keydown", onKeyDown);
    return () => removeEventListener("keydown", onKeyDown);
  }, []);
  return html`<${Dialog} title=${t("keypad")} description=${t("keypadText")} onClose=${onClose}>
    <div class="keypad" dir="ltr">
      <output class="num">${sent}</output>
      ${KEYS.map((key) => html`<button key=${key} type="button" class="btn num" onClick=${() => press(key)}>${key}</button>`)}
    </div>
  <//>`;
}

/** @param {{call: voice.Call, onClose: () => void}} props */
export function SignOutDialog({ call, onClose }) {
  async function submit() {
    const work = findWork(call.conversationId);
    if (work) postCallNotes(work);
    await drained(call.conversationId);
    await signOut();
  }
  return html`<${Dialog} danger title=${t("signOutTitle")} description=${t("signOutText")} submitLabel=${t("signOut")}
    onSubmit=${submit} onClose=${onClose} />`;
}
