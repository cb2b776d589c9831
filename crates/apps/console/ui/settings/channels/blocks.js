// The block list: visitors, networks, email addresses, domains and phone numbers.

import { field } from "../../components/forms/draft.js";
import { showForm } from "../../components/forms/form-dialogs.js";
import { list, usePages } from "../../components/list.js";
import { AddButton, PageSection } from "../../components/page.js";
import { whenLoaded } from "../../components/states.js";
import { plain } from "../../components/text/text.js";
import { addressText } from "../../customers/summary.js";
import { itemPath } from "../../inbox/paths.js";
import { connection, newId } from "../../lib/api/connection.js";
import { DAY_MS } from "../../lib/dates.js";
import { dateTime, duration } from "../../lib/format.js";
import { startingWith } from "../../lib/lists.js";
import { accountName, optionsFor, userName } from "../../lib/names.js";
import { html } from "../../lib/preact.js";
import { LISTS } from "../../lib/server.js";
import { t as shared } from "../messages.js";
import { namesIn, useRouting } from "../routing/config.js";
import { t } from "./messages.js";

/** @typedef {import("../../components/forms/draft.js").Option} Option */

const KINDS = startingWith(LISTS["tickets.BlockKind"], [
  "BLOCK_KIND_EMAIL",
  "BLOCK_KIND_DOMAIN",
  "BLOCK_KIND_PHONE",
  "BLOCK_KIND_NETWORK",
]);

/** @param {unknown} values */
const isCustomer = (values) => Object(values).kind === "BLOCK_KIND_CUSTOMER";
/** @param {tickets.Block} block */
const nameOf = ({ value, ticketId }) => (value ? addressText({ address: value }) : t("blockOfTicket", { ticketId }));

/** @param {unknown} config @param {() => void} reload */
function addBlock(config, reload) {
  /** @type {Option[]} */
  const kinds = KINDS.map((kind) => [kind, t(kind)]);
  /** @type {Option[]} */
  const durations = [1, 7, 30, 365].map((days) => [String(days * DAY_MS), duration(days * DAY_MS, "long")]);
  const attributes = { required: true };
  const accounts = optionsFor(["", ...namesIn(config, "channel_account")], accountName);
  showForm({
    title: t("addBlock"),
    submitLabel: t("block"),
    initial: {
      kind: /** @type {tickets.BlockKind} */ ("BLOCK_KIND_EMAIL"),
      value: "",
      account: "",
      durationMs: 30 * DAY_MS,
      cleanUp: false,
    },
    fields: [
      field("kind", t("blockKind"), { options: kinds }),
      field("value", t("blockValue"), { hint: t("blockValueHint"), attributes }),
      field("account", shared("channelAccount"), { options: accounts, attributes, when: isCustomer }),
      field("durationMs", t("blockFor"), { kind: "number", options: [...durations, ["0", shared("noExpiry")]] }),
      field("cleanUp", t("blockCleanUp"), { kind: "flag" }),
    ],
    async submit(values) {
      const account = isCustomer(values) ? values.account : "";
      await connection.call("BlockService/AddBlock", { requestId: newId(), ...values, account });
      reload();
    },
  });
}

/** @param {tickets.Block} block @param {() => void} reload */
function removeBlock(block, reload) {
  showForm({
    title: t("unblockQuestion", { name: nameOf(block) }),
    description: t("unblockText"),
    submitLabel: t("unblock"),
    initial: { restore: true },
    fields: [field("restore", t("unblockRestore"), { kind: "flag" })],
    submit: ({ restore }) =>
      connection.call("BlockService/RemoveBlock", { requestId: newId(), id: block.id, restore }).then(reload),
  });
}

export function Blocks() {
  const { query, footer, allRows } = usePages(
    (pageToken, signal) => connection.call("BlockService/ListBlocks", { pageToken }, { signal }),
    (page) => page.blocks,
  );
  const { data: active } = useRouting();
  const add = html`<${AddButton} label=${t("addBlock")} onClick=${() => addBlock(active?.config, query.reload)} />`;
  return html`<${PageSection} title=${t("blocks")} text=${t("blocksText")} actions=${add}>
    ${whenLoaded(query, ({ blocks }) =>
      list({
        label: t("blocks"),
        rows: blocks,
        name: nameOf,
        columns: [
          [t("blockValue"), (block) => plain(nameOf(block))],
          [t("blockKind"), ({ kind }) => t.optional(kind) ?? kind],
          [t("blockTicket"), ({ ticketId }) => ticketId && html`<a href=${itemPath(ticketId)}>${ticketId}</a>`],
          [shared("createdBy"), ({ createdBy }) => userName(createdBy)],
          [
            shared("expires"),
            ({ expiresWallMs }) =>
              expiresWallMs === "0" ? shared("noExpiry") : dateTime(expiresWallMs, { year: "numeric" }),
          ],
        ],
        actions: (block) => [{ label: t("unblock"), icon: "undo-2", onSelect: () => removeBlock(block, query.reload) }],
        empty: { icon: "shield-check", title: shared("nothingYet"), text: t("noBlocksText") },
        footer,
        allRows,
      }),
    )}
  <//>`;
}
