// Who can open an address, judging by its host alone.

/** The IPv4 ranges that the internet does not route: private, link-local and carrier-grade NAT. */
const PRIVATE_IPV4 = /^(10\.|172\.(1[6-9]|2\d|3[01])\.|192\.168\.|169\.254\.|100\.(6[4-9]|[7-9]\d|1[01]\d|12[0-7])\.)/;
/** Unique local and link-local addresses. */
const PRIVATE_IPV6 = /^\[f([cd][\da-f]{2}|e[89ab][\da-f]):/;
const PRIVATE_NAME = /\.(local|localdomain|internal|intranet|lan|home|corp|svc|home\.arpa)$/;

/** Returns the host of a URL, with an IPv4 address within an IPv6 one in its usual form. @param {string} url */
function hostOf(url) {
  const host = new URL(url).hostname.replace(/\.$/, "");
  const [, high, low] = /^\[::ffff:([\da-f]+):([\da-f]+)\]$/.exec(host) ?? [];
  return high && low ? new URL(`http://0x${high}${low.padStart(4, "0")}`).hostname : host;
}

/** @param {string} url @returns {"computer" | "network" | "internet"} */
export function reachOf(url) {
  if (!URL.canParse(url)) return "computer";
  const host = hostOf(url);
  if (host.startsWith("[")) {
    if (host === "[::1]" || host === "[::]") return "computer";
    return PRIVATE_IPV6.test(host) ? "network" : "internet";
  }
  if (/^[\d.]+$/.test(host)) {
    if (/^(127|0)\./.test(host)) return "computer";
    return PRIVATE_IPV4.test(host) ? "network" : "internet";
  }
  if (/(^|\.)localhost$/.test(host)) return "computer";
  return !host.includes(".") || PRIVATE_NAME.test(host) ? "network" : "internet";
}
