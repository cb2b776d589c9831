// A timer that keeps its pace in a hidden tab.

const WORKER_URL = new URL("./heartbeat-worker.js", import.meta.url).href;

/** @typedef {{createPolicy(name: string, rules: object): {createScriptURL(url: string): string}}} TrustedTypes */

/** Calls `onTick` repeatedly once the returned function has been given an interval. @param {() => void} onTick */
export function createTicker(onTick) {
  const { trustedTypes } = /** @type {{trustedTypes?: TrustedTypes}} */ (globalThis);
  const policy = trustedTypes?.createPolicy("desk-heartbeat", { createScriptURL: () => WORKER_URL });
  const worker = new Worker(policy?.createScriptURL(WORKER_URL) ?? WORKER_URL);
  let [timer, lastTickMs] = [0, 0];
  worker.onmessage = () => {
    lastTickMs = Date.now();
    onTick();
  };
  return (/** @type {number} */ intervalMs) => {
    worker.postMessage(intervalMs);
    // The page's own timer stands in if the worker did not load, for example because its node failed.
    clearInterval(timer);
    timer = setInterval(() => Date.now() - lastTickMs > 2 * intervalMs && onTick(), intervalMs);
  };
}
