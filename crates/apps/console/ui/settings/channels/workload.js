// The part of a channel's settings that is in the routing configuration: its queue, and the load on an agent.

import { field, useDraft, valueAt } from "../../components/forms/draft.js";
import { t as common } from "../../components/messages.js";
import { PageForm } from "../../components/page.js";
import { whenLoaded } from "../../components/states.js";
import { html, useState } from "../../lib/preact.js";
import { loadRouting, useRouting } from "../routing/config.js";
import { duration } from "../routing/duration.js";
import { t } from "../routing/messages.js";
import { announce, saveRouting, unlessContested } from "../routing/save.js";
import { integer, reference } from "../routing/schemas.js";
import { typeName } from "./accounts.js";

/** @typedef {import("../../components/forms/draft.js").FieldSpec} FieldSpec */
/** @typedef {import("../routing/schemas.js").Key} Key */

/** Moves fields to an entry of the configuration. @param {string[]} root @param {FieldSpec[]} fields */
const below = (root, fields) => fields.map((spec) => ({ ...spec, path: [...root, ...spec.path] }));

/**
 * The default of a channel type's flag depends on the type's name, so the field has three values.
 * @param {string[]} path @param {Key} label @param {Key} hint
 */
function typeFlag(path, label, hint) {
  return field(path, t(label), {
    hint: t(hint),
    options: [
      ["", t("byDefault")],
      ["true", t("allowed")],
      ["false", t("notAllowed")],
    ],
    write: (value) => [{ path, value: value === undefined ? undefined : value === "true" }],
  });
}

/** @param {unknown} config @param {string} account @returns {import("../../components/page.js").FieldGroup[]} */
function workloadGroups(config, account) {
  const root = ["channel_account", account];
  const type = String(valueAt(config, [...root, "channel"]));
  const own = [
    { ...reference(config, "queue", "queue"), hint: t("queueHint") },
    reference(config, "site", "site"),
    duration("boost", "boost", "0s", { hint: t("boostHint") }),
  ];
  const ofType = [
    integer("cost", "cost", "", { hint: t("costHint") }),
    integer("count_max", "countMax", ""),
    duration("abandon_timeout", "abandonTimeout", ""),
  ];
  return [
    { title: t("routing"), fields: below(root, own) },
    {
      title: t("workload"),
      text: t("workloadText", { name: typeName(type) }),
      fields: [
        ...below(["channel", type], ofType),
        typeFlag(["channel", type, "interruptible"], "interruptible", "interruptibleHint"),
        typeFlag(["channel", type, "anonymous_visitors"], "anonymousVisitors", "anonymousHint"),
      ],
    },
  ];
}

/** @param {{account: string, initial: import("../routing/config.js").Routing}} props */
function WorkloadForm({ account, initial }) {
  const [base, setBase] = useState(initial);
  const groups = workloadGroups(base.config, account);
  const fields = groups.flatMap((group) => group.fields);
  const draft = useDraft(base.config, fields);
  async function submit() {
    announce(
      await saveRouting((_, latest) => unlessContested(draft.changes, base, latest, setBase), { root: [], fields }),
    );
    setBase(await loadRouting());
    draft.reset();
  }
  return html`<${PageForm} groups=${groups} draft=${draft} submitLabel=${common("save")} onSubmit=${submit} />`;
}

/** @param {{account: string}} props */
export function Workload({ account }) {
  return whenLoaded(useRouting(), (routing) => html`<${WorkloadForm} account=${account} initial=${routing} />`);
}
