// A mailbox's signature and its logo.

import { field, useDraft } from "../../components/forms/draft.js";
import { Group } from "../../components/forms/form-controls.js";
import { t as common } from "../../components/messages.js";
import { PageForm } from "../../components/page.js";
import { whenLoaded } from "../../components/states.js";
import { toast } from "../../components/toast.js";
import { logoUrl } from "../../inbox/composer/mail/signature.js";
import { contentOf } from "../../inbox/composer/draft/uploads.js";
import { t as inbox } from "../../inbox/messages.js";
import { connection, newId } from "../../lib/api/connection.js";
import { useQuery } from "../../lib/hooks.js";
import { html, useRef, useState } from "../../lib/preact.js";
import { LIMITS, LISTS } from "../../lib/server.js";
import { FormattedField } from "../formatted-field.js";
import { t } from "../messages.js";

/** `logo` is in Base64. @typedef {{html?: string, logo?: string}} Values */
/** @typedef {import("../../components/forms/form-controls.js").ControlProps<string>} ControlProps */
/** @typedef {import("../../inbox/composer/field.js").OnFiles} OnFiles */

const LOGO_WIDTH_MAX = 280;
const LOGO_HEIGHT_MAX = 96;
/** What a mailbox without a signature sends. */
const DEFAULT_HTML = "<div>{{agent.signature}}</div>";

/** Returns an image as a PNG in Base64, scaled down until it suits a signature and the API. @param {File} file */
async function toLogo(file) {
  const image = await createImageBitmap(file);
  for (let scale = Math.min(1, LOGO_WIDTH_MAX / image.width, LOGO_HEIGHT_MAX / image.height); ; scale *= 0.85) {
    const size = { width: Math.ceil(image.width * scale), height: Math.ceil(image.height * scale) };
    const canvas = Object.assign(document.createElement("canvas"), size);
    const context = canvas.getContext("2d");
    if (context) context.imageSmoothingQuality = "high";
    context?.drawImage(image, 0, 0, size.width, size.height);
    const base64 = canvas.toDataURL("image/png").split(",")[1] ?? "";
    if ((base64.length * 3) / 4 <= LIMITS["tickets.LOGO_BYTES_MAX"]) return base64;
  }
}

/** @param {ControlProps} props */
const onPictureOf = ({ spec }) => /** @type {OnFiles} */ (spec.attributes?.onPicture);

/** @param {ControlProps} props */
function Text(props) {
  const handle = useRef(/** @type {import("../../inbox/composer/field.js").Handle | undefined} */ (undefined));
  return html`<${FormattedField} label=${props.spec.label} hint=${t("mailboxSignatureHint")} value=${props.value} handle=${handle}
    variables=${LISTS["tickets.SIGNATURE_VARIABLES"]} onFiles=${onPictureOf(props)}
    onChange=${(/** @type {string} */ _text, /** @type {string} */ markup) => props.onChange(markup)} />`;
}

/** @param {ControlProps} props */
function Logo(props) {
  const { spec, value, onChange } = props;
  /** @param {{currentTarget: HTMLInputElement}} event */
  function choose({ currentTarget: input }) {
    void onPictureOf(props)([...(input.files ?? [])], false);
    input.value = "";
  }
  return html`<${Group} spec=${spec}>
    <div class="row signature-logo">
      ${value && html`<img src=${logoUrl(value)} alt=${spec.label} />`}
      <label class="btn upload">
        ${common("chooseImage")}
        <input class="sr" type="file" accept="image/png,image/jpeg,image/gif,image/webp" onChange=${choose} />
      </label>
      ${value && html`<button type="button" class="btn ghost" onClick=${() => onChange("")}>${common("remove")}</button>`}
    </div>
  <//>`;
}

/** @param {{account: string, initial: Values}} props */
function SignatureForm({ account, initial }) {
  const [stored, setStored] = useState(initial);
  /** A picture that is pasted into the text becomes the logo too. @type {OnFiles} */
  async function onPicture([first, ...others]) {
    if (!first) return;
    const encoded = await contentOf(first)
      .then(toLogo)
      .catch(() => "");
    if (encoded) draft.set(logo, encoded);
    if (!encoded || others.length > 0) toast(encoded ? t("onlyOneLogo") : common("imageInvalid"), "bad");
  }
  const text = field("html", t("text"), { Control: Text, attributes: { onPicture } });
  const logo = field("logo", inbox("logo"), { Control: Logo, hint: t("logoInMailHint"), attributes: { onPicture } });
  const draft = useDraft(stored, [text, logo]);
  async function save() {
    await connection.call("TicketService/SetMailboxSignature", { requestId: newId(), account, ...draft.values });
    setStored(draft.values);
    draft.reset();
    toast(common("saved"));
  }
  const groups = [{ title: inbox("signature"), text: t("mailboxSignatureText"), fields: [text, logo] }];
  return html`<${PageForm} groups=${groups} draft=${draft} submitLabel=${common("save")} onSubmit=${save} />`;
}

/** @param {{account: string}} props */
export function MailboxSignature({ account }) {
  const query = useQuery(() => connection.call("TicketService/GetSignature", { logoAccount: account }), [account]);
  return whenLoaded(query, ({ mailboxes, logo }) => {
    const markup = mailboxes.find((mailbox) => mailbox.account === account)?.html ?? DEFAULT_HTML;
    return html`<${SignatureForm} key=${account} account=${account} initial=${{ html: markup, logo }} />`;
  });
}
