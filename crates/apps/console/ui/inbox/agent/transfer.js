// Transfers to a queue, an agent or a site. A warm transfer starts as a consultation, which `consult.js` completes.

import { SummaryButton, appended } from "../../assist/drafts.js";
import { Dialog } from "../../components/dialog.js";
import { Checkbox, Field } from "../../components/forms/field.js";
import { toast } from "../../components/toast.js";
import { ApiError } from "../../lib/api/connect.js";
import { connection } from "../../lib/api/connection.js";
import { html, useState } from "../../lib/preact.js";
import { consult, transfer } from "./actions.js";
import { TargetPicker, explainedForSite } from "../directory.js";
import { t } from "../messages.js";
import { setSaved } from "../thread/saved.js";
import { excerpt } from "./work.js";

/** @typedef {import("../directory.js").Target} Target */
/** @typedef {import("./work.js").Work} Work */

/** The request field for each kind of target. */
const FIELDS = /** @type {const} */ ({ queue: "toQueue", agent: "toAgent", site: "toSite" });

/** @typedef {keyof typeof FIELDS} Kind */

/**
 * Returns the chosen agent, or an available colleague in the chosen queue or site.
 * @param {Work} work @param {Kind} kind @param {Target} target
 */
async function findColleague(work, kind, target) {
  if (target.colleague) return target.colleague;
  const filter = kind === "queue" ? { queue: target.id } : { site: target.id, queue: work.summary.queue };
  const { colleagues } = await connection.call("DeskService/GetDirectory", filter);
  return colleagues.find(({ available, user }) => available && user);
}

/** @param {Work} work @param {Kind} kind @param {Target} target @param {string} note */
async function startWarmTransfer(work, kind, target, note) {
  const colleague = await findColleague(work, kind, target);
  if (!colleague?.user) throw new ApiError({ message: t("noColleague") });
  await consult(work, colleague.user, note || t("warmQuestion"));
  setSaved(work.id, "warmTransfer", {
    user: colleague.user,
    agent: colleague.agent,
    queue: kind === "queue" ? target.id : undefined,
  });
}

/** @param {{work: Work, onConsulted: () => void, onClose: () => void}} props */
export function TransferDialog({ work, onConsulted, onClose }) {
  const [kind, setKind] = useState(/** @type {Kind} */ ("queue"));
  const [target, setTarget] = useState(/** @type {Target | undefined} */ (undefined));
  const [isWarm, setWarm] = useState(false);
  const [draft, setDraft] = useState("");
  /** @param {Record<string, string>} values */
  async function submit({ note = "", wait }) {
    if (!target) return;
    if (isWarm) return startWarmTransfer(work, kind, target, note.trim()).then(onConsulted);
    await transfer(work, { [FIELDS[kind]]: target.id, wait: !!wait, note: note.trim() }).catch((error) =>
      Promise.reject(explainedForSite(error, kind === "site" ? target : undefined)),
    );
    toast(t("transferredTo", { name: excerpt(target.name) }));
  }
  return html`<${Dialog} title=${t("transferTitle")} submitLabel=${t(isWarm ? "startConsultation" : "transfer")} disabled=${!target}
    onSubmit=${submit} onClose=${onClose}>
    <div class="segments" role="group" aria-label=${t("transferTo")}>
      ${
        /** @type {Kind[]} */ (Object.keys(FIELDS)).map(
          (choice) => html`<button type="button" aria-pressed=${choice === kind}
            onClick=${() => {
              setKind(choice);
              setTarget(undefined);
            }}>${t(choice)}</button>`,
        )
      }
    </div>
    <${TargetPicker} key=${kind} kind=${kind} queue=${kind === "queue" ? "" : work.summary.queue} selected=${target} onSelect=${setTarget} />
    <${Field} as="textarea" name="note" rows="2" dir="auto" label=${t("transferNote")} value=${draft}
      onInput=${(/** @type {{currentTarget: HTMLTextAreaElement}} */ event) => setDraft(event.currentTarget.value)} />
    <${SummaryButton} id=${work.id} onText=${(/** @type {string} */ text) => setDraft((typed) => appended(typed, text))} />
    <div>
      <${Checkbox} label=${t("warm")} checked=${isWarm} onChange=${() => setWarm(!isWarm)} />
      ${!isWarm && kind !== "site" && html`<${Checkbox} name="wait" label=${t(kind === "agent" ? "waitForAgent" : "waitForQueue")} />`}
    </div>
  <//>`;
}
