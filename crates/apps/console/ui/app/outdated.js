// Notices that the console has been upgraded since this tab loaded it.

import { connection } from "../lib/api/connection.js";
import { useQuery } from "../lib/hooks.js";

const CHECK_INTERVAL_MS = 60_000;

/** Returns true if the node that served the page no longer has its version. */
async function isReplaced() {
  const response = await fetch(import.meta.resolve("./main.js"), { method: "HEAD", cache: "no-store" }).catch(
    () => undefined,
  );
  return response?.status === 404;
}

/**
 * Returns true if a reload would load another version. During a rolling upgrade, the node in use can be older or newer
 * than the one that served the page, so a difference only starts the checks of that one.
 */
export function useIsOutdated() {
  const version = connection.info.value?.pagesVersion;
  const differs = !!version && !import.meta.url.includes(`/${version}/`);
  return !!useQuery(async () => differs && isReplaced(), [version], differs ? CHECK_INTERVAL_MS : 0).data;
}
