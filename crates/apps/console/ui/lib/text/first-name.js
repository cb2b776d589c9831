// Finds the name by which to greet a person.
//
// The services have the same rules in `first_name.rs`. Both are tested with `tests/data/first-names.json`.

const TITLE = /^(?:dr|frau|herr|ing|med|miss|mme|mr|mrs|ms|mx|prof|rev|sir)$/i;
const SUFFIX = /^(?:cpa|esq|ii|iii|jr|mba|md|phd|sr)$/i;
const ORGANIZATION = /^(?:and|corp|familie|family|gmbh|inc|info|llc|ltd|service|support|team|und)$/i;
/** The scripts in which the family name comes first and is part of a greeting. */
const EAST_ASIAN = /^[\u3040-\u9fff\uac00-\ud7af\u{20000}-\u{3ffff}]/u;
const NAME_CHARACTERS = /^(?:[\p{L}\p{M} .,，'’"‐&·・-]|\p{Join_Control})*$/u;
const NAME_BYTES_MAX = 80;
const NAME_WORDS_MAX = 6;

/** @param {RegExp} kind @param {string} word */
const isA = (kind, word) => kind.test(word.replaceAll(".", ""));
/** @param {string} word */
const isCapitals = (word) => /\p{Lu}/u.test(word) && !/\p{Ll}/u.test(word);

/** Returns true for what follows a name after a comma, such as `Jr.`. @param {string} word */
export const isNameSuffix = (word) => isA(SUFFIX, word);
/** Returns true for a word such as `Dr.`. @param {string} word */
export const isTitle = (word) => isA(TITLE, word);

/** Gives a word that is all in one case a capital at the start of each part. @param {string} word */
function capitalized(word) {
  const isMixed = /\p{Lu}/u.test(word) && /\p{Ll}/u.test(word);
  // Two capitals are usually initials, such as `JP`.
  if (isMixed || (isCapitals(word) && word.length <= 2)) return word;
  return word.toLowerCase().replace(/(?<=^|-)./gu, (letter) => letter.toUpperCase());
}

/**
 * Returns a display name without a remark such as `(Sales)`, or nothing unless it looks like a name. These are the rules
 * of `plain_name` in the `text` crate, except that any dot within a word counts as a link unless a title or an initial
 * precedes it.
 * @param {string} displayName
 */
export function plainName(displayName) {
  const words = displayName.replace(/[(（<[|].*/s, "").match(/\S+/g) ?? [];
  const name = words.join(" ").replace(/^["“”]+|["“”]+$/g, "");
  const dotted = [...name.normalize("NFKC").matchAll(/([^ .]*)\.(?=[^ .,]{2})/g)];
  const hasLink = dotted.some(([, word = ""]) => word.length !== 1 && word !== "St" && !isTitle(word));
  const isShort = words.length <= NAME_WORDS_MAX && new TextEncoder().encode(name).length <= NAME_BYTES_MAX;
  return isShort && !hasLink && NAME_CHARACTERS.test(name) ? name : "";
}

/**
 * Returns the given name in a display name, such as `Bob` for `Roe, Bob`. A Chinese, Japanese or Korean name stays
 * whole, and so does one without a given name, such as `Mr Roe`. An address, a number and an organization have none.
 * @param {string} displayName
 */
export function firstName(displayName) {
  return plainName(givenName(displayName));
}

/** @param {string} displayName */
function givenName(displayName) {
  const name = displayName.replace(/[(（<[|].*/s, "").replace(/^[\s"'“”]+|[\s"'“”]+$/g, "");
  if (/[^a-zA-Z ,.'"\x80-\uffff-]/.test(name) || name.split(/[ ,]/).some((word) => isA(ORGANIZATION, word))) return "";
  if (EAST_ASIAN.test(name)) return name;
  const parts = name.split(/\s*[,，]\s*/).filter((part) => part && !isNameSuffix(part));
  const [first = "", given = first] = parts;
  const isReversed = parts.length > 1;
  // `Bob Roe, Sales` and `García López, Ana` look alike, and no name is better than a wrong one.
  if (isReversed && first.split(/\s+/).filter((word) => /^\p{Lu}../u.test(word)).length > 1) return "";
  const words = given.split(/\s+/);
  const [lead = "", next] = words.filter((word) => !isTitle(word));
  if (!lead) return "";
  if (!next && words.length > 1 && !isReversed) return given;
  if (lead.split(".").every((part) => [...part].length <= 1)) return /^\p{L}/u.test(name) ? name : "";
  const word = next && isCapitals(lead) && lead.length > 2 && !isCapitals(next) ? next : lead;
  return /^\p{L}[^."]*$/u.test(word) ? capitalized(word) : "";
}
