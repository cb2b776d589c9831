// Where to open another of the cluster's pages, when the site that served this one may have failed.

import { pageServer } from "../lib/api/connection.js";

/** Returns the page's own origin if that still answers, and otherwise another site's. */
export async function liveOrigin() {
  pageServer.url.value = location.origin;
  return pageServer.call("ConsoleService/GetConsoleInfo", {}, { anonymous: true, patienceMs: 3_000 }).then(
    () => pageServer.url.peek(),
    () => location.origin,
  );
}
