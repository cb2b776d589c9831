// Translation. The texts are in one catalog per language, in the i18next JSON v4 format, which the server hands out by
// namespace and with English in place of missing texts.
//
// Invariant: `language` changes only after that language's texts have arrived.

import { ApiError } from "./api/connect.js";
import { pageServer } from "./api/connection.js";
import { computed, signal } from "./preact.js";

/** @typedef {Record<string, string | number>} Values */

/** The languages' own names by tag, with English first. `startTranslation` fills it. @type {Record<string, string>} */
export const LANGUAGES = { en: "" };

/** What the server knows about each language. @type {Record<string, {name: string, hasStaffTexts: boolean, isReviewed: boolean}>} */
export const CATALOGS = {};

/** Returns the tags of the console's languages. The others have only customers' texts. */
export const staffLanguages = () => Object.keys(CATALOGS).filter((tag) => CATALOGS[tag]?.hasStaffTexts);

/** The page's language. A component that translates a text renders again when it changes. */
export const language = signal("en");

/** The texts by section and key, for each `LANGUAGE/NAMESPACE`. @type {Map<string, Record<string, Record<string, string>>>} */
const catalogs = new Map();
/** The namespaces that a change of language loads. @type {Namespace[]} */
const pageNamespaces = [];
/** The language that the page has, or is about to change to. */
let nextLanguage = "en";

/** @param {string} name @param {number} [patienceMs] */
function fetchLocale(name, patienceMs) {
  const { pathname } = new URL(import.meta.resolve(`../locales/${name}.json`));
  /** @param {string} url @param {string} _token @param {AbortSignal} signal */
  async function send(url, _token, signal) {
    const response = await fetch(url + pathname, { signal });
    if (response.ok) return response.json();
    const message = `cannot load ${response.url}: HTTP ${response.status}`;
    throw new ApiError({ reason: response.status === 404 ? "NOT_FOUND" : "NETWORK", message });
  }
  return pageServer.retry(send, { patienceMs });
}

/**
 * Loads the texts that are still missing. Temporary failures are retried for `patienceMs`.
 * @param {string} tag @param {Namespace[]} namespaces @param {number} [patienceMs]
 */
export async function loadTexts(tag, namespaces, patienceMs) {
  const missing = namespaces.map((namespace) => `${tag}/${namespace}`).filter((name) => !catalogs.has(name));
  await Promise.all(missing.map(async (name) => catalogs.set(name, await fetchLocale(name, patienceMs))));
}

/**
 * Loads a page's texts, and loads them again whenever the signals that `wanted` reads select another language. If that
 * fails, the page keeps its language.
 * @param {Namespace[]} namespaces @param {() => readonly string[]} wanted Returns language tags, the best first.
 */
export async function startTranslation(namespaces, wanted) {
  Object.assign(CATALOGS, await fetchLocale("languages", Infinity));
  for (const [tag, { name }] of Object.entries(CATALOGS)) LANGUAGES[tag] = name;
  const available = namespaces.includes("staff") || namespaces.includes("demo") ? staffLanguages() : undefined;
  const chosen = computed(() => matchLanguage(wanted(), available));
  pageNamespaces.push(...namespaces);
  nextLanguage = chosen.peek();
  await loadTexts(nextLanguage, namespaces, Infinity);
  language.value = nextLanguage;
  language.subscribe((tag) => {
    document.documentElement.lang = tag;
    document.documentElement.dir = /Arab|Hebr|Thaa/.test(completed(tag)?.script ?? "") ? "rtl" : "ltr";
  });
  chosen.subscribe(async (tag) => {
    nextLanguage = tag;
    try {
      await loadTexts(tag, pageNamespaces);
      if (tag === nextLanguage) language.value = tag;
    } catch (error) {
      console.error(error);
    }
  });
}

/** Loads the texts of a part of the page that starts later. @param {Namespace} namespace */
export async function addNamespace(namespace) {
  if (!pageNamespaces.includes(namespace)) pageNamespaces.push(namespace);
  await Promise.all([...new Set([language.peek(), nextLanguage])].map((tag) => loadTexts(tag, [namespace])));
}

/** Adds the likely script and region to a tag, so that `zh-TW` matches `zh-Hant`. @param {string} tag */
function completed(tag) {
  try {
    return new Intl.Locale(tag.replaceAll("_", "-")).maximize();
  } catch {
    return undefined;
  }
}

/** Returns the first available language that serves one of the tags, or English. @param {readonly string[]} tags */
export function matchLanguage(tags, available = Object.keys(LANGUAGES)) {
  for (const wanted of tags.map(completed)) {
    const candidates = available.filter((tag) => completed(tag)?.language === wanted?.language);
    const sameScript = candidates.filter((tag) => completed(tag)?.script === wanted?.script);
    const best = sameScript.find((tag) => completed(tag)?.region === wanted?.region) ?? sameScript[0] ?? candidates[0];
    if (best) return best;
  }
  return "en";
}

/**
 * Returns the function that translates the keys of one section of the catalog. The value `count` selects a plural form.
 * @template {Namespace} Space @template {keyof Catalog[Space] & string} Section
 * @param {Space} namespace @param {Section} section
 */
export function translator(namespace, section) {
  /**
   * Translates a key that is built from a response. A newer server can send a value that has no text.
   * @param {string} key @param {Values} [values]
   */
  function optional(key, values = {}, lang = language.value) {
    const catalog = catalogs.get(`${lang}/${namespace}`) ?? catalogs.get(`${language.value}/${namespace}`);
    const texts = catalog?.[section] ?? {};
    const other = texts[`${key}_other`];
    // The server marks the plurals that it left in English.
    const rules = texts[`${key}_rules`] ?? lang;
    const text = other
      ? (texts[`${key}_${new Intl.PluralRules(rules).select(Number(values.count))}`] ?? other)
      : texts[key];
    if (typeof text !== "string") return undefined;
    return text.replace(/\{\{(\w+)\}\}/g, (_, name) => {
      const value = values[name] ?? "";
      return typeof value === "number" ? value.toLocaleString(lang) : isolate(value);
    });
  }
  /** @param {TextKey<keyof Catalog[Space][Section]>} key @param {Values} [values] @param {string} [lang] */
  const translate = (key, values, lang) => optional(key, values, lang) ?? key;
  return Object.assign(translate, { optional });
}

/** Keeps right-to-left text in a value from reordering the sentence around it. @param {string} text */
function isolate(text) {
  const plain = stripBidiControls(text);
  return /[\u0590-\u08ff\ufb1d-\ufefc]/.test(plain) ? `\u2068${plain}\u2069` : plain;
}

/** Removes the characters that override the direction of text, which can disguise a name or a link. @param {string} text */
export function stripBidiControls(text) {
  return text.replace(/[\u202a-\u202e\u2066-\u2069]/g, "");
}
