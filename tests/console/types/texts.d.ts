/** The English catalog, which has every text. */
type Catalog = typeof import("../../../crates/services/kit/locales/en.json");

/** A part of the catalog that a page loads with one request. */
type Namespace = Exclude<keyof Catalog, "languageName" | "server">;

/** A key as the code writes it, without the suffix of a plural form. */
type TextKey<Key> = Key extends `${infer Base}_${Intl.LDMLPluralRule}` ? Base : Key & string;
