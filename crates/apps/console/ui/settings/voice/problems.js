// Shows the server's refusal of a form beside the field that it names.

import { errorText } from "../../components/states.js";
import { ApiError } from "../../lib/api/connect.js";
import { useState } from "../../lib/preact.js";
import { isWithin } from "./model.js";

/** @typedef {import("../../components/page.js").FieldGroup} FieldGroup */
/** Returns the text for the field at a path, if the error is about it. @typedef {(path: string, label: string) => string | undefined} ProblemAt */

/** @param {ApiError} error @param {string} path @param {string} label */
function textAt(error, path, label) {
  const name = error.metadata.field;
  if (!name || !isWithin(name, path)) return undefined;
  return errorText(error, [{ path: name.replace(/\[.*?\]/g, "").split("."), label }]);
}

/**
 * Remembers why the last submission failed, until the user changes something. A removed row would move the error to its neighbor.
 * @param {() => Promise<unknown>} submit @param {{changes: unknown[]}} draft
 */
export function useProblems(submit, draft) {
  const [failure, setFailure] = useState(/** @type {{error?: ApiError, changes?: string}} */ ({}));
  const changes = JSON.stringify(draft.changes);
  const error = failure.changes === changes ? failure.error : undefined;
  /** The labels of the fields that are shown, by path. @type {Map<string, string>} */
  const labels = new Map();
  async function onSubmit() {
    setFailure({});
    await submit().catch((thrown) => {
      if (!(thrown instanceof ApiError)) throw thrown;
      setFailure({ error: thrown, changes });
      // The form's banner does not know the labels of nested fields.
      const message = [...labels].map(([path, label]) => textAt(thrown, path, label)).findLast(Boolean);
      throw message ? new ApiError({ message }) : thrown;
    });
  }
  /** @type {ProblemAt} */
  function problemAt(path, label) {
    labels.set(path, label);
    return error && textAt(error, path, label);
  }
  return { onSubmit, problemAt };
}

/** Gives each text field and select its error. @param {FieldGroup[]} groups @param {ProblemAt} problemAt @returns {FieldGroup[]} */
export function withProblems(groups, problemAt) {
  /** @param {import("../../components/forms/draft.js").FieldSpec} spec */
  function marked(spec) {
    const error = problemAt(spec.path.join("."), spec.label);
    if (!error) return spec;
    return spec.kind === "checks" ? { ...spec, hint: error } : { ...spec, attributes: { ...spec.attributes, error } };
  }
  return groups.map((group) => ({ ...group, fields: group.fields.map(marked) }));
}
