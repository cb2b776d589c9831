// The form for a new ticket, sub-task or problem.

import { navigate } from "../../app/router.js";
import { Dialog } from "../../components/dialog.js";
import { field, useDraft } from "../../components/forms/draft.js";
import { Controls } from "../../components/forms/form-controls.js";
import { whenLoaded } from "../../components/states.js";
import { toast } from "../../components/toast.js";
import { addressText } from "../../customers/summary.js";
import { typedCustomer } from "../../lib/text/addresses.js";
import { accountName, optionsFor } from "../../lib/names.js";
import { LIMITS } from "../../lib/server.js";
import { accounts } from "../channels/channels.js";
import { VARIABLE } from "../composer/completion.js";
import { TextField } from "../composer/field.js";
import { useCompletion } from "../composer/suggestions.js";
import { ApiError } from "../../lib/api/connect.js";
import { useQuery } from "../../lib/hooks.js";
import { html, useId, useRef } from "../../lib/preact.js";
import { t as inbox } from "../messages.js";
import { catalog, refreshCatalog, write } from "./data.js";
import { REQUIRED, changeFields, customFields } from "./fields.js";
import { itemPath } from "../paths.js";
import { t } from "./messages.js";

/** `kind` and `identity` exist only in the form. @typedef {Input<tickets.CreateTicketRequest> & {kind?: string, identity?: string}} Values */
/** What the ticket belongs to. Without any of these, the form asks. @typedef {{conversationId?: string, parentId?: string, profile?: customers.Customer}} Origin */

/** @param {unknown} values */
const hasCustomer = (values) => Object(values).kind !== "problem" && !Object(values).parentId;

/** Returns the fields that say who the ticket is for. @param {Origin} origin */
function customerFields({ conversationId, parentId, profile }) {
  if (conversationId || parentId) return [];
  const level = field("changes.customerLevel", t("customerLevel"), {
    when: hasCustomer,
    attributes: { maxlength: LIMITS["requests.SHORT_BYTES_MAX"] },
  });
  if (profile) {
    return [
      field("identity", t("customer"), {
        options: profile.identities.map((identity, at) => [
          String(at),
          `${addressText(identity)} · ${accountName(identity.account)}`,
        ]),
      }),
      level,
    ];
  }
  const options = optionsFor(catalog.value?.accounts ?? [], accountName);
  return [
    field("kind", t("kind"), {
      options: [
        ["", t("kindCustomer")],
        ["problem", t("kindProblem")],
      ],
    }),
    field("account", t("account"), {
      when: hasCustomer,
      options: [["", "–"], ...options],
      attributes: { required: true },
    }),
    field("customer", t("customerAddress"), {
      when: hasCustomer,
      hint: t("customerAddressHint"),
      attributes: REQUIRED,
    }),
    field("customerName", t("customerName"), {
      when: hasCustomer,
      attributes: { maxlength: LIMITS["requests.SHORT_BYTES_MAX"] },
    }),
    level,
  ];
}

/** @param {Values} values @param {customers.Customer} [profile] @returns {Input<tickets.CreateTicketRequest>} */
function toRequest({ kind, identity, description, ...values }, profile) {
  const [{ subject }, changes] = [values, { ...values.changes, customerLevel: undefined }];
  if (kind === "problem")
    return { problem: true, subject, changes, description: description?.text ? { text: description.text } : undefined };
  const chosen = profile?.identities[Number(identity)];
  const customer = chosen && { account: chosen.account, customer: chosen.address, customerName: profile.details?.name };
  return {
    ...values,
    customer: values.customer && typedCustomer(values.customer),
    ...customer,
    description: description?.text ? { ...description, public: description.public && !values.internal } : undefined,
  };
}

/**
 * A text field that completes canned replies, and colleagues unless the customer receives it.
 * @param {{spec: import("../../components/forms/draft.js").FieldSpec, draft: import("../../components/forms/draft.js").Draft,
 *   variables: import("../composer/completion.js").Variables, isNote: boolean}} props
 */
function Description({ spec, draft, variables, isNote }) {
  const id = useId();
  const handle = useRef(/** @type {import("../composer/field.js").Handle | undefined} */ (undefined));
  const completion = useCompletion(variables, isNote, handle);
  /** @type {import("../composer/field.js").FieldProps["onChange"]} */
  function onChange(text, _markup, trigger) {
    draft.set(spec, text);
    completion.show(trigger);
  }
  /** @param {KeyboardEvent} event */
  function onKeyDown(event) {
    if (!event.isComposing && event.keyCode !== 229 && completion.takeKey(event)) event.preventDefault();
  }
  const closeList = () => completion.show();
  return html`<div class="field description">
    <label for=${id}>${spec.label}</label>
    <span class="input" onKeyDown=${onKeyDown} onClick=${closeList} onFocusOut=${closeList}>
      <${TextField} handle=${handle} value=${String(draft.input(spec))} placeholder=${t("descriptionPlaceholder")}
        aria=${{ id, ...completion.aria }} onChange=${onChange} />
    </span>
    ${completion.list}
  </div>`;
}

/**
 * A ticket from a conversation or a parent stays in the background. Any other one opens.
 * @param {Origin & {variables?: import("../composer/completion.js").Variables, onClose: () => void}} props `variables` are the conversation's.
 */
export function CreateDialog({ variables, onClose, ...origin }) {
  const { conversationId, parentId, profile } = origin;
  const settings = useQuery(refreshCatalog, []);
  const { type, priority, queue, assignee, addTags } = changeFields(t("automatic"));
  const above = [
    ...customerFields(origin),
    field("subject", t("subject"), {
      attributes: {
        ...REQUIRED,
        maxlength: LIMITS["tickets.CreateTicketRequest.subject.bytes"],
        dir: "auto",
        "data-wide": "",
      },
    }),
  ];
  const description = field("description.text", t("description"));
  const below = [
    field("description.public", t("publicDescription"), {
      kind: "flag",
      when: (values) => hasCustomer(values) && !Object(values).internal,
    }),
    field("internal", t("hideFromCustomer"), { kind: "flag", when: hasCustomer }),
    type,
    priority,
    queue,
    assignee,
    addTags,
    ...(parentId ? [] : customFields(["changes", "fields"])),
  ];
  const hotline =
    conversationId || parentId || profile
      ? undefined
      : accounts.peek().find(({ channel }) => channel.startsWith("voice"));
  const changes = { customerLevel: profile?.details?.level };
  const draft = useDraft(
    /** @type {Values} */ ({ conversationId, parentId, account: hotline?.account, identity: "0", changes }),
    [...above, description, ...below],
  );
  const request = toRequest(draft.values, profile);
  const isPublic = !!request.description?.public;
  const ofForm = { customerDisplayName: request.customerName ?? "", conversationId: "", attributes: [] };
  async function submit() {
    const variable = isPublic && request.description?.text?.match(VARIABLE)?.[0];
    if (variable) throw new ApiError({ message: inbox("fillVariable", { variable }) });
    const ticketId = (await write("TicketService/CreateTicket", request)).ticket?.ticketId ?? "";
    toast(t("ticketCreated", { id: ticketId }));
    if (!conversationId && !parentId) navigate(itemPath(ticketId));
  }
  const controls = () => html`<${Controls} fields=${above} draft=${draft} />
    <${Description} spec=${description} draft=${draft} variables=${variables ?? ofForm} isNote=${!isPublic} />
    <${Controls} fields=${below} draft=${draft} />`;
  return html`<div class="ticket-form">
    <${Dialog} wide title=${t(parentId ? "addSubtask" : "newTicket")} submitLabel=${t("create")} disabled=${!catalog.value} onSubmit=${submit}
      description=${t(parentId ? "subtaskText" : draft.values.kind === "problem" ? "problemText" : "newTicketText")} onClose=${onClose}>
      ${whenLoaded({ ...settings, data: catalog.value }, controls)}
    <//>
  </div>`;
}
