// Controls for texts that staff write in several of the customers' languages.

import { CATALOGS, LANGUAGES, language } from "../../lib/i18n.js";
import { html, useLayoutEffect, useRef, useState } from "../../lib/preact.js";
import { field } from "./draft.js";
import { Field, Select } from "./field.js";
import { t } from "../messages.js";

/** @typedef {{label: string, value: string, hasText: (tag: string) => boolean, onChange: (tag: string) => void}} SelectProps */

/** Selects a language, checks those that have a text, and warns if no native speaker has read it. @param {SelectProps} props */
export function LanguageSelect({ label, value, hasText, onChange }) {
  const hint = CATALOGS[value]?.isReviewed ? undefined : t("notReviewed");
  return html`<${Field} as="select" label=${label} value=${value} hint=${hint}
    onInput=${(/** @type {{currentTarget: HTMLSelectElement}} */ event) => onChange(event.currentTarget.value)}>
    ${Object.entries(LANGUAGES).map(
      ([tag, name]) => html`<option key=${tag} value=${tag} lang=${tag}>${hasText(tag) ? `${name} ✓` : name}</option>`,
    )}
  <//>`;
}

/** @param {import("./form-controls.js").ControlProps<unknown>} props */
function LanguageControl({ spec }) {
  return html`<${LanguageSelect} ...${/** @type {SelectProps} */ (spec.attributes)} />`;
}

/** Returns a `LanguageSelect` for a list of fields. It is not part of the form's values. @param {SelectProps} props */
export const languageField = (props) =>
  field("shownLanguage", props.label, { Control: LanguageControl, attributes: props });

/** Shows the user's language, those that have a text, and those that the user adds. @param {import("./form-controls.js").ControlProps<Record<string, string>>} props */
function Texts({ spec, value, onChange }) {
  const [shown, setShown] = useState(() => [...new Set([language.peek(), ...Object.keys(value)])]);
  const root = useRef(/** @type {HTMLElement | null} */ (null));
  const [firstCount] = useState(shown.length);
  useLayoutEffect(() => {
    if (shown.length > firstCount) root.current?.querySelectorAll("textarea")[shown.length - 1]?.focus();
  }, [shown.length]);
  const others = Object.entries(LANGUAGES).filter(([tag]) => !shown.includes(tag));
  return html`<div ref=${root} class="stack">
    ${shown.map(
      (
        tag,
      ) => html`<${Field} key=${tag} as="textarea" rows="3" label=${LANGUAGES[tag] ?? tag} lang=${tag} dir="auto" value=${value[tag] ?? ""}
        onInput=${(/** @type {{currentTarget: HTMLTextAreaElement}} */ event) => onChange({ ...value, [tag]: event.currentTarget.value })}
        ...${spec.attributes} />`,
    )}
    ${
      others.length > 0 &&
      html`<${Select} label=${t("addLanguage")} value="" options=${[["", ""], ...others]}
        onChange=${(/** @type {string} */ tag) => setShown([...shown, tag])} />`
    }
  </div>`;
}

/** Returns the field for a map of texts by language, which omits the blank ones. @param {string} name @param {number} maxlength */
export function textsField(name, maxlength) {
  /** @param {unknown} texts */
  function write(texts) {
    const trimmed = Object.entries(Object(texts)).map(([tag, text]) => [tag, String(text).trim()]);
    return [{ path: [name], value: Object.fromEntries(trimmed.filter(([, text]) => text)) }];
  }
  return field(name, "", { kind: "rows", Control: Texts, attributes: { maxlength }, write });
}
