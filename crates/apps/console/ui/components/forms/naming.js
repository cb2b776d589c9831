// The controls for naming an entry, and for getting at the ID that its name hides.

import { ApiError } from "../../lib/api/connect.js";
import { idFor, nameFor, saveName } from "../../lib/names.js";
import { field } from "./draft.js";
import { showForm } from "./form-dialogs.js";
import { t } from "../messages.js";
import { toast } from "../toast.js";

/** @typedef {import("../../lib/names.js").StoredKind} StoredKind */

/** @param {string} path @param {Partial<import("./draft.js").FieldSpec>} [rest] */
export function nameField(path, rest = {}) {
  const attributes = { required: true, maxlength: 64, pattern: ".*\\S.*", dir: "auto" };
  return field(path, t("name"), { attributes, ...rest });
}

/** @param {StoredKind} kind @param {string} name @param {string} [ownId] @throws {ApiError} If another entry has the name. */
export function requireUnusedName(kind, name, ownId) {
  if (ownId !== undefined && nameFor(kind, ownId) === name) return;
  const holder = idFor(kind, name);
  if (holder !== undefined && holder !== ownId) throw new ApiError({ message: t("nameTaken") });
}

/** @param {StoredKind} kind @param {string} id @returns {import("../menu.js").MenuItem} */
export function renameItem(kind, id) {
  /** @param {{name: string}} values */
  async function submit({ name }) {
    requireUnusedName(kind, name, id);
    await saveName(kind, id, name);
  }
  const onSelect = () =>
    showForm({ title: t("rename"), initial: { name: nameFor(kind, id) }, fields: [nameField("name")], submit });
  return { label: t("rename"), icon: "square-pen", onSelect };
}

/** Copies an ID, for the CLI or the API. The toast shows it, because only secure origins have a clipboard. @param {string} id */
export async function copyId(id) {
  const isCopied = await navigator.clipboard?.writeText(id).then(
    () => true,
    () => false,
  );
  toast(t(isCopied ? "idCopied" : "idIs", { id }), "accent");
}

/** @param {string} id @returns {import("../menu.js").MenuItem} */
export const copyIdItem = (id) => ({ label: t("copyId"), icon: "copy", onSelect: () => copyId(id) });
