// Finds and fills the placeholders of a message template, by the rules of `channel-adapter`'s `template.rs`.

/** @typedef {Pick<channels.MessageTemplate, "text"> & Partial<channels.MessageTemplate>} Template */
/** `button` starts at 1, and is 0 outside the buttons. */
/** @typedef {{kind: "header" | "body" | "button", button: number, text: string}} Part */
/** @typedef {{key: string, name: string, part: Part}} Placeholder */

const PLACEHOLDER = /\{\{ *(\w+) *\}\}/g;

/** The placeholders that the server fills with the customer's first name. */
const NAME_KEYS = ["first_name", "name", "customer_name"];

/** @param {string} name */
export const isNumbered = (name) => /^\d+$/.test(name);

/** @param {Template} template @returns {Part[]} */
function partsOf({ header = "", text, buttons = [] }) {
  return [
    { kind: "header", button: 0, text: header },
    { kind: "body", button: 0, text },
    ...buttons.map((label, at) => ({ kind: /** @type {const} */ ("button"), button: at + 1, text: label })),
  ];
}

/** Returns the key of a value in `SendTemplate`. @param {Part} part @param {string} name */
function keyOf({ kind, button }, name) {
  return kind === "body" || !isNumbered(name) ? name : `${kind}${button || ""}.${Number(name)}`;
}

/** Returns one placeholder for each value that a template needs. @param {Template} template @returns {Placeholder[]} */
export function placeholders(template) {
  const all = partsOf(template).flatMap((part) =>
    [...part.text.matchAll(PLACEHOLDER)]
      .map(([, name = ""]) => ({ key: keyOf(part, name), name, part }))
      .sort((one, other) => (Number(one.name) || 0) - (Number(other.name) || 0)),
  );
  return all.filter(({ key }, at) => all.findIndex((first) => first.key === key) === at);
}

/** Returns true if the server can send a template without a person to fill it. @param {Template} template */
export const isAutomatic = (template) => placeholders(template).every(({ key }) => NAME_KEYS.includes(key));

/** Returns what the customer reads. A placeholder without a value stays. @param {Template} template @param {Map<string, string>} values */
export function filledText(template, values) {
  /** @param {Part} part */
  const fill = (part) =>
    part.text.replace(PLACEHOLDER, (placeholder, name) => values.get(keyOf(part, name)) || placeholder).trim();
  return partsOf(template).map(fill).filter(Boolean).join("\n");
}
