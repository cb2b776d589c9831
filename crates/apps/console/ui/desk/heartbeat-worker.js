// Ticks at the interval that it is sent. A hidden tab's own timers can run as rarely as once a minute, which would
// lose the agent's lease. A worker's timers are not throttled.

let timer = 0;

addEventListener("message", ({ data: intervalMs }) => {
  clearInterval(timer);
  timer = setInterval(() => postMessage("tick"), intervalMs);
});
