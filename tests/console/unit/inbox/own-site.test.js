// Returning to the agent's own site after a failover.

import assert from "node:assert/strict";
import { test } from "node:test";

import { OwnSite } from "../../../../crates/apps/console/ui/inbox/agent/own-site.js";
import { Connection } from "../../../../crates/apps/console/ui/lib/api/connection.js";

const HEARTBEAT_S = 5;
const settle = () => new Promise((resolve) => setImmediate(resolve));

/** Starts a page at the site `near`. While that `isCutOff`, it answers only `GetConsoleInfo`. */
function startPage(context) {
  context.mock.timers.enable({ apis: ["setTimeout", "Date"], now: 1e12 });
  const near = { isCutOff: false };
  context.mock.method(globalThis, "fetch", async (url) => {
    const isRefused = near.isCutOff && url.startsWith("http://near") && !url.endsWith("GetConsoleInfo");
    return isRefused
      ? Response.json({ code: "unavailable", reason: "QUORUM_LOST" }, { status: 503 })
      : Response.json({});
  });
  const connection = new Connection(["http://near"]);
  connection.info.value = { endpoints: ["near", "far"].map((site) => ({ site, url: `http://${site}` })) };
  const ownSite = new OwnSite(connection);

  async function beat() {
    void connection.call("AgentService/Heartbeat", {});
    void ownSite.check("near", {});
    await settle();
    context.mock.timers.tick(HEARTBEAT_S * 1_000);
    await settle();
  }
  /** Has `near` refuse one heartbeat. */
  async function interrupt() {
    near.isCutOff = true;
    await beat();
    near.isCutOff = false;
  }
  /** Returns the seconds until the page is back, or `limitS`. */
  async function secondsAway(limitS = 3_600) {
    let seconds = 0;
    for (; seconds < limitS && connection.url.value !== "http://near"; seconds += HEARTBEAT_S) await beat();
    return seconds;
  }
  return { near, beat, interrupt, secondsAway };
}

test("a page returns to its site after an interruption", async (context) => {
  const { interrupt, secondsAway } = startPage(context);
  await interrupt();
  assert.equal(await secondsAway(), 35);
});

test("a page stays away from a site that answers but has no quorum", async (context) => {
  const { near, interrupt, secondsAway } = startPage(context);
  await interrupt();
  near.isCutOff = true;
  assert.equal(await secondsAway(600), 600);
  near.isCutOff = false;
  assert.equal(await secondsAway(), 35);
});

test("a page waits longer for a site that keeps failing, until that has been stable", async (context) => {
  const { beat, interrupt, secondsAway } = startPage(context);
  const waits = [];
  for (let failure = 0; failure < 6; failure++) {
    await interrupt();
    waits.push(await secondsAway());
  }
  assert.deepEqual(waits, [35, 70, 130, 250, 490, 490]);
  for (let seconds = 0; seconds < 600; seconds += HEARTBEAT_S) await beat();
  await interrupt();
  assert.equal(await secondsAway(), 35);
});
