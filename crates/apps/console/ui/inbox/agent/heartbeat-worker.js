// Ticks at the interval that it is sent. A hidden tab's own timers can run as rarely as once a minute, which would
// lose the agent's lease. A worker's timers are not throttled.

/** Lengthens the interval, so that jitter never fits a seventh heartbeat of 5 seconds into 30 seconds. */
const MARGIN_MS = 100;

let timer = 0;

addEventListener("message", ({ data: intervalMs }) => {
  clearInterval(timer);
  timer = setInterval(() => postMessage("tick"), intervalMs + MARGIN_MS);
  // The first heartbeat ends the connection's probes.
  postMessage("tick");
});
