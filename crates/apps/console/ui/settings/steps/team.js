// The step that invites the team.

import { useDraft } from "../../components/forms/draft.js";
import { Controls } from "../../components/forms/form-controls.js";
import { plain } from "../../components/text/text.js";
import { toastError } from "../../components/toast.js";
import { useQuery } from "../../lib/hooks.js";
import { html, useState } from "../../lib/preact.js";
import {
  Links,
  blankInvitation,
  hasValidLink,
  invite,
  inviteFields,
  loadUndelivered,
  loadUsers,
  nameOf,
  sendLink,
  statusBadge,
} from "../people/invite.js";
import { t } from "../people/messages.js";
import { InvitationWarnings } from "../people/staff-mail.js";
import { Part, StepForm } from "../step.js";

/** The most people that the step lists. The People page has all. */
const LISTED_MAX = 20;

const loadTeam = async () => (await loadUsers()).filter((user) => !user.disabled);

/** @param {{team: auth.User[], reload: () => void}} props */
function Team({ team, reload }) {
  const listed = team.toSorted((one, other) => Number(other.pending) - Number(one.pending)).slice(0, LISTED_MAX);
  return html`<${Part} title=${t("yourTeam")} action=${html`<a class="link" href="/settings/users">${t("manage")}</a>`}>
    ${listed.map(
      (user) => html`<div key=${user.name} class="row">
        <span class="grow clip">${plain(nameOf(user))}</span>${statusBadge(user)}
        ${
          user.pending &&
          html`<button type="button" class="btn small" aria-label=${t("resendTo", { name: nameOf(user) })}
            onClick=${() => sendLink(user).then(reload, toastError)}>${t("resend")}</button>`
        }
      </div>`,
    )}
  <//>`;
}

/** @param {import("../step.js").StepProps} props */
function View({ routing: { config }, onDone, onChange }) {
  const query = useQuery(loadTeam, []);
  const fields = inviteFields(config);
  const draft = useDraft(blankInvitation(config), fields);
  const [invitations, setInvitations] = useState(/** @type {auth.Invitation[]} */ ([]));
  async function submit() {
    setInvitations(await invite(draft.values));
    draft.reset();
    query.reload();
    onChange();
  }
  // The step stays open after inviting, because the links may have to be copied.
  if (invitations.length > 0) {
    const actions = html`<button type="button" class="btn" onClick=${() => setInvitations([])}>${t("inviteMore")}</button>
      <button type="button" class="btn primary" onClick=${onDone}>${t("continue")}</button>`;
    return html`<${StepForm} actions=${actions}>
      <${Part} title=${t("invitations")}><${Links} invitations=${invitations} /><//>
    <//>`;
  }
  const aside = html`<${Part} title=${t("goodToKnow")}><p class="soft">${t("ownPassword")}</p><p class="soft">${t("mailOrLink")}</p><//>`;
  return html`<${StepForm} submitLabel=${t("invite")} onSubmit=${submit} aside=${aside}>
    <${Part} title=${t("whoAnswers")}><${InvitationWarnings} /><div class="pair"><${Controls} fields=${fields} draft=${draft} /></div><//>
    ${query.data && query.data.length > 1 && html`<${Team} team=${query.data} reload=${query.reload} />`}
  <//>`;
}

/** @type {import("../step.js").Step} */
export const step = {
  async progress() {
    const [team, undelivered] = await Promise.all([loadTeam(), loadUndelivered()]);
    const bounced = undelivered.filter((mail) => mail.invitation).map((mail) => mail.address);
    const joined = team.filter((user) => !user.pending).length;
    const waiting = team.filter((user) => user.pending && hasValidLink(user) && !bounced.includes(user.email)).length;
    if (joined + waiting > 1) return { isDone: true, summary: t("teamSummary", { joined, waiting }) };
    return { isDone: false, summary: team.length > 1 ? t("noValidInvitation") : undefined };
  },
  View,
};
