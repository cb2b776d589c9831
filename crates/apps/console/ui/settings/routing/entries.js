// The list and the form for one section of the routing configuration, such as the queues.

import { navigate, route } from "../../app/router.js";
import { field, useDraft, valueAt } from "../../components/draft.js";
import { icon } from "../../components/icon.js";
import { list } from "../../components/list.js";
import { t as common } from "../../components/messages.js";
import { AddButton, Page, PageForm } from "../../components/page.js";
import { Empty, whenLoaded } from "../../components/states.js";
import { toastError } from "../../components/toast.js";
import { ApiError } from "../../lib/connect.js";
import { html, useState } from "../../lib/preact.js";
import { t as shared } from "../messages.js";
import { editToml, namesIn, useRouting } from "./config.js";
import { t } from "./messages.js";
import { review } from "./review.js";
import { KEYWORDS } from "./schemas.js";

/** @typedef {{schema: import("./schemas.js").Schema, path: string}} SectionProps `path` is the list's URL. */
/** @typedef {import("./config.js").Routing} Routing */

/** Summarizes a value for a table cell. @param {unknown} value @param {string} key */
function summarize(value, key) {
  if (Array.isArray(value)) return value.join(" · ");
  if (typeof value === "object" && value)
    return Object.entries(value)
      .map((entry) => entry.join(" "))
      .join(", ");
  if (typeof value === "boolean") return t(value ? "allowed" : "notAllowed");
  const text = String(value ?? "");
  return key === "strategy" && KEYWORDS.includes(text) ? t(/** @type {import("./schemas.js").Key} */ (text)) : text;
}

/** @param {SectionProps} props */
function EntryList({ schema, path }) {
  const routing = useRouting();
  const [title, text, add] = schema.texts;
  const href = (/** @type {string} */ name) => `${path}/${encodeURIComponent(name)}`;
  /** @param {Routing} base @param {string} name */
  async function remove(base, name) {
    const toml = await editToml(base.toml, [{ path: [schema.section, name], value: undefined }]);
    const onRebase = (/** @type {Routing} */ latest) => {
      routing.reload();
      return remove(latest, name).catch(toastError);
    };
    review({ title: shared("removeQuestion", { name }), base, toml, onRebase, onApplied: routing.reload });
  }
  /** @param {unknown} config @returns {import("../../components/list.js").Column<string>[]} */
  const columns = (config) =>
    schema.columns.map(([heading, key, fallback]) => [
      t(heading),
      (name) => summarize(valueAt(config, [schema.section, name, ...key.split(".").filter(Boolean)]) ?? fallback, key),
    ]);
  return html`<${Page} title=${t(title)} text=${t(text)}
    actions=${html`<${AddButton} label=${t(add)} onClick=${() => navigate(`${path}?new`)} />`}>
    ${whenLoaded(routing, (base) =>
      list({
        label: t(title),
        rows: namesIn(base.config, schema.section),
        name: (name) => name,
        href,
        columns: [[t("id"), (name) => name], ...columns(base.config)],
        actions: (name) => [
          { label: shared("edit"), icon: "pencil", onSelect: () => navigate(href(name)) },
          { label: common("remove"), icon: "trash-2", onSelect: () => remove(base, name).catch(toastError) },
        ],
        empty: { icon: schema.icon, title: shared("nothingYet"), text: t("emptyText", { action: t(add) }) },
      }),
    )}
  <//>`;
}

/** Edits the entry `name`, or adds one if there is no name. @param {SectionProps & {name?: string, initial: Routing}} props */
function EntryForm({ schema, path, name, initial }) {
  const [base, setBase] = useState(initial);
  const existing = name === undefined ? undefined : valueAt(base.config, [schema.section, name]);
  const entry = existing ?? schema.blank;
  const groups = schema.groups(base.config, entry);
  const fields = groups.flatMap((group) => group.fields);
  // A new entry's ID is not a key inside the entry, so its field is not among those that produce changes.
  const id = field("#id", t("id"), {
    hint: t("idHint"),
    attributes: { required: true, maxlength: 128, pattern: ".*\\S.*" },
  });
  const draft = useDraft(entry, fields);
  if (name === undefined) groups[0]?.fields.unshift(id);
  else if (existing === undefined && draft.changes.length === 0) {
    return html`<${Empty} icon="search" tone="neutral" title=${t("notFound")}>
      <a class="btn" href=${path}>${icon("arrow-left")}${t(schema.texts[0])}</a>
    <//>`;
  }
  async function submit() {
    const root = [schema.section, name ?? String(draft.input(id)).trim()];
    if (name === undefined && valueAt(base.config, root) !== undefined) throw new ApiError({ message: t("idTaken") });
    if (name !== undefined && existing === undefined) throw new ApiError({ message: t("notFound") });
    const creation = name === undefined ? [{ path: [], value: schema.blank }] : [];
    const changes = [...creation, ...draft.changes].map((change) => ({ ...change, path: [...root, ...change.path] }));
    review({ base, toml: await editToml(base.toml, changes), onRebase: setBase, onApplied: () => navigate(path) });
  }
  return html`<${PageForm} groups=${groups} draft=${draft} submitLabel=${t("review")} onSubmit=${submit}
    canSubmit=${name === undefined || draft.changes.length > 0} />`;
}

/** @param {SectionProps & {name?: string}} props */
function EntryPage(props) {
  const { schema, path, name } = props;
  return html`<${Page} title=${name ?? t(schema.texts[2])} parent=${{ href: path, title: t(schema.texts[0]) }}>
    ${whenLoaded(useRouting(), (routing) => html`<${EntryForm} ...${props} initial=${routing} />`)}
  <//>`;
}

/** @param {SectionProps & {record?: string}} props */
export function Entries({ record, ...props }) {
  return record || route.value.query.has("new")
    ? html`<${EntryPage} ...${props} name=${record} />`
    : html`<${EntryList} ...${props} />`;
}
