// The current address, as a signal. Ordinary links to the console's own screens navigate without a reload.

import { signal } from "../lib/preact.js";

/** @param {string} segment */
function decode(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

const read = () => ({
  segments: location.pathname.split("/").filter(Boolean).map(decode),
  query: new URLSearchParams(location.search),
});

/** For `/team/all?tab=new`, `segments` is `["team", "all"]`. */
export const route = signal(read());

/** @param {string} path */
export function navigate(path, { replace = false } = {}) {
  history[replace ? "replaceState" : "pushState"](null, "", path);
  route.value = read();
}

/** Sets query parameters, and removes those that are empty. @param {Record<string, string>} changes */
export function setQuery(changes) {
  const url = new URL(location.href);
  for (const [name, value] of Object.entries(changes)) {
    if (value) url.searchParams.set(name, value);
    else url.searchParams.delete(name);
  }
  navigate(url.pathname + url.search, { replace: true });
}

addEventListener("popstate", () => (route.value = read()));
addEventListener("click", (event) => {
  const link = event.target instanceof Element ? event.target.closest("a") : null;
  const isPlainClick = !(event.defaultPrevented || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey);
  if (!link || !isPlainClick || link.target || link.download || !/^\/[a-z]/.test(link.getAttribute("href") ?? ""))
    return;
  event.preventDefault();
  navigate(link.pathname + link.search);
});
