// Reads email addresses as people type them, or paste them from a mail program or a spreadsheet.
//
// Invariant: whatever is neither an address nor the name of one is returned as invalid, and fails `isAddress`.

import { isNameSuffix, isTitle } from "./first-name.js";

/** @typedef {{email: string, displayName: string}} Person */
/** @typedef {{people: Person[], invalid: string[]}} Parsed */

const ATOM = String.raw`[^\s\p{C}@<>()[\],;:\\".]+`;
const ADDRESS = new RegExp(String.raw`^${ATOM}(?:\.${ATOM})*@(?:[\p{L}\p{M}\p{N}_-]+\.)+[\p{L}\p{M}\p{N}-]+$`, "u");
const ADDRESS_LENGTH_MAX = 254;
const ENCLOSED = String.raw`"(?:[^"\\\n]|\\.)*"|(?<!\S)'[^'\n@]*'(?=\s*<)|\((?:[^()\n]|\([^()\n]*\))*\)|<[^<>\n]*>`;
/** An entry and its separator. The comma of `"Miller, Grace"` is none. */
const ENTRY = new RegExp(String.raw`((?:${ENCLOSED}|[^,;\n])*)([,;\n]|$)`, "g");
const WORD = new RegExp(String.raw`${ENCLOSED}|[^\s<("]+|\S`, "g");
/** What a header or a group starts with, such as `To:`. */
const LABEL = /^\s*(?!mailto:)[\p{L} -]+:(?=\s|[^\s/]+@)/iu;
/** Words of letters. `li.example.com` is a mistyped address rather than a name. */
const NAME = /^(?:[\p{L}\p{M}'’-]+\.?(?: |$))+$/u;

/** Returns true for an address without a name, quotes or comments. @param {string} text */
export const isAddress = (text) => text.length <= ADDRESS_LENGTH_MAX && ADDRESS.test(text);

/** Lowercases only ASCII, as the cluster does, because other letters tell addresses apart. @param {string} address */
export const lowerAddress = (address) => address.replace(/[A-Z]/g, (letter) => letter.toLowerCase());

/** Replaces what input methods and clipboards add, but no letter such as `º`. @param {string} text */
function keyboardForm(text) {
  return text
    .replace(/[\p{Zs}\ufe50-\ufe6b\uff01-\uff64]/gu, (character) => character.normalize("NFKC"))
    .replace(/\p{Cf}/gu, "")
    .replaceAll("。", ".")
    .normalize("NFC");
}

/** Returns the customer ID that a person has typed. Only an address or a phone number is converted. @param {string} text */
export function typedCustomer(text) {
  const plain = keyboardForm(text)
    .replace(/[\u2010-\u2015]/g, "-")
    .trim();
  return isAddress(plain) || /^\(?\+[\d ()./-]+$/.test(plain) ? plain : text.trim();
}

/** Replaces full-width and typographic punctuation, and removes what mail programs add. @param {string} text */
function normalized(text) {
  return keyboardForm(text)
    .replace(/\r\n?/g, "\n")
    .replace(/[“”„「」]/g, '"')
    .replace(/[、،]/g, ",")
    .replace(/[〈《]|\[(?=mailto:)/gi, "<")
    .replace(/[〉》]|(?<=<mailto:[^\s<>\]]{1,300})\]/gi, ">")
    .replace(/([^\s<>,;]{1,254}) ?<mailto:\1>/gi, "$1");
}

/** Returns the address in a word, or an empty string. @param {string} word */
function addressIn(word) {
  const bare = word.replace(/^[<("]\s*(.*?)\s*[>)"]$/, "$1").replace(/^'(.*)'$/, "$1");
  // A link can name further recipients, which must not get lost.
  const linked = /^mailto:([^?]*)(?:\?(?!(?:.*&)?(?:to|cc|bcc)=).*)?$/i.exec(bare)?.[1];
  const address = (linked?.replace(/%40/g, "@").replace(/%2b/gi, "+") ?? bare).replace(/\.$/, "");
  return isAddress(address) ? address : "";
}

/** Returns true if the words before an address without brackets are its name, and not its mistyped start. @param {string[]} words @param {string} address */
function isNameOf(words, address) {
  const [word = ""] = words;
  const isRepeated = address.toLowerCase().includes(word.toLowerCase());
  return word.startsWith('"') || (NAME.test(words.join(" ")) && (words.length > 1 || isRepeated || !/^\w/.test(word)));
}

/** @param {string[]} words */
const nameOf = (words) => words.map((word) => word.replace(/^(["'])(.*)\1$/, "$2").replace(/\\(.)/g, "$1")).join(" ");

/** Reads the text between two separators. @param {string} entry @returns {Parsed} */
function parseEntry(entry) {
  const all = entry.replace(LABEL, "").match(WORD) ?? [];
  const isAddressWord = (/** @type {string} */ word) => !/^["(]/.test(word) && word.includes("@");
  const hasAddress = all.some(isAddressWord);
  const words = all.filter((word) => !word.startsWith("(") || word === "(" || !hasAddress);
  const isRow = entry.trim().includes("\t");
  const failure = { people: [], invalid: [entry.trim().replace(/\s+/g, " ")] };
  /** @type {Person[]} */
  const people = [];
  /** @type {string[]} */
  let name = [];
  for (const [at, word] of words.entries()) {
    const email = addressIn(word);
    const next = words[at + 1] ?? "";
    if (hasAddress ? !isAddressWord(word) : !email) {
      if (/^[<("]$|^</.test(word)) return failure;
      name.push(word);
    } else if (!email || (!word.startsWith("<") && next.startsWith("<") && addressIn(next) !== email)) return failure;
    else if (name.length > 0 && !/^[<(]/.test(word) && !isRow && !isNameOf(name, email)) return failure;
    else {
      if (people.at(-1)?.email !== email) people.push({ email, displayName: nameOf(name) });
      name = [];
    }
  }
  const last = people.at(-1);
  if (name.length === 0) return { people, invalid: [] };
  if (!last || !isRow) return last ? { people, invalid: [name.join(" ")] } : failure;
  last.displayName ||= nameOf(name);
  return { people, invalid: [] };
}

/** Returns true if a comma between two texts is within one name, as in `Roe, Bob <bob@example.com>`. @param {string} before @param {string} after */
function isOneName(before, after) {
  const family = before.replace(LABEL, "").trim();
  const given =
    /^([^"<@\t]+)[<(\t]/
      .exec(after.trim())?.[1]
      ?.replace(/\(.*\)|\[.*\]| [|/–-] .*/g, "")
      .trim() ?? "";
  const [first = "", ...rest] = given.split(", ");
  // Two full names are two people.
  const areTwo = /^\p{Lu}\S+ \p{Lu}/u.test(family) && /^\S+ \p{Lu}\p{L}/u.test(first);
  const isShort =
    rest.every((word) => isNameSuffix(word) || isTitle(word)) && (NAME.test(first) || isNameSuffix(first));
  return NAME.test(family) && isShort && !areTwo;
}

/** Returns the people in a text, and the entries that have no valid address. @param {string} text @returns {Parsed} */
export function parsePeople(text) {
  /** @type {string[]} */
  const entries = [];
  for (const [, entry = "", separator] of [...normalized(text).matchAll(ENTRY)].reverse()) {
    const following = entries.at(-1) ?? "";
    if (separator === "," && isOneName(entry, following)) entries.splice(-1, 1, `${entry}, ${following.trim()}`);
    else entries.push(entry);
  }
  const parsed = entries.reverse().map(parseEntry);
  return { people: parsed.flatMap(({ people }) => people), invalid: parsed.flatMap(({ invalid }) => invalid) };
}

/** Returns the distinct addresses in a text, and then whatever is no address. @param {string} text */
export function parseAddresses(text) {
  const { people, invalid } = parsePeople(text);
  return [...new Set([...people.map(({ email }) => lowerAddress(email)), ...invalid])];
}
