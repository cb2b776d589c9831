// Reads a listing page by page. The widget uses it too, so it has no texts.

/** @template Row @typedef {{rows: Row[], missingCells?: string[]}} AllRows */
/** @typedef {{nextPageToken: string, missingCells?: string[], missingSites?: string[]}} ListPage */

/**
 * Returns a `catch` handler for a later page. It ignores the failure with which a list says that only missing cells remain.
 * @param {{missingCells?: string[]} | undefined} previous The page before.
 */
export const ignoreMissingCells = (previous) => (/** @type {import("./connect.js").ApiError} */ error) => {
  if (!previous?.missingCells?.length || !["NOT_LEADER", "QUORUM_LOST"].includes(error.reason)) throw error;
  return undefined;
};

/**
 * Reads pages until the listing ends, or until there are at least `enough` rows.
 * @template {ListPage} Page @template Row
 * @param {(pageToken: string) => Promise<Page>} load @param {(page: Page) => Row[]} rowsOf @param {number} enough
 * @returns {Promise<AllRows<Row>>}
 */
export async function readRows(load, rowsOf, enough) {
  const rows = /** @type {Row[]} */ ([]);
  const missingCells = /** @type {string[]} */ ([]);
  /** @type {Page | undefined} */
  let page;
  do {
    page = await load(page?.nextPageToken ?? "").catch(ignoreMissingCells(page));
    if (!page) break;
    rows.push(...rowsOf(page));
    missingCells.push(...(page.missingCells ?? page.missingSites ?? []));
  } while (page.nextPageToken && rows.length < enough);
  return { rows, missingCells: [...new Set(missingCells)] };
}
