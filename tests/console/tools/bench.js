// Measures the console in a real browser against `antiphon dev`, and prints each figure next to its target.
//
// Usage: npm run bench [-- start messages transcript wallboard notice]
//
// MESSAGES sets how many messages are timed in each direction.
//
// The pages record their own times, which exclude Playwright's round trips. Use an idle machine, and set
// ANTIPHON to a release build. A missed target does not change the exit code.

import { setTimeout as sleep } from "node:timers/promises";

import { extendRoutingConfig } from "../support/cluster.js";
import { acceptOffer, goReady, message, reply } from "../support/desk.js";
import { createTeam, newId, signIn } from "../support/fixtures.js";
import { openWidget, send } from "../support/widget.js";
import { watchNotices } from "./long-poll.js";
import { runParts } from "./parts.js";

const LOADS = 5;
const MESSAGES = Number(process.env.MESSAGES ?? 100);
const TRANSCRIPT_MESSAGES = 2_000;
const AGENTS = 1_000;
const WIDGETS = 1_000;
const NOTICE_TARGET_MS = 2_000;
const WATCH_MS = 10_000;
/** The longest acceptable wait for a screen, and for the response to an input. */
const [LOAD_TARGET_MS, RESPONSE_TARGET_MS] = [1_000, 100];
/** The pause between two inputs. It keeps the customer within the rate limit for visitors. */
const PAUSE_MS = 100;

/** A change of the ticket can follow the last message. */
const LAST_MESSAGE = "[role=log] > .msg:nth-last-child(-n + 3)";
const figures = {};

function report(name, ms, targetMs) {
  figures[name] = { ms: Math.round(ms), "target ms": targetMs, result: ms <= targetMs ? "met" : "MISSED" };
}

function percentile(samples, rank) {
  return samples.toSorted((a, b) => a - b)[Math.ceil((samples.length * rank) / 100) - 1];
}

function reportLatency(name, samples) {
  for (const rank of [50, 95]) report(`${name}, p${rank}`, percentile(samples, rank), RESPONSE_TARGET_MS);
}

/** Calls `measure` with each index in turn, and returns the results. */
async function repeat(count, measure) {
  const samples = [];
  for (let at = 0; at < count; at++) {
    samples.push(await measure(at));
    await sleep(PAUSE_MS);
  }
  return samples;
}

/** Calls `action` with each index, several at a time. */
async function inParallel(count, action) {
  let next = 0;
  await Promise.all(
    Array.from({ length: 16 }, async () => {
      while (next < count) await action(next++);
    }),
  );
}

/** Runs in each page and frame before its own scripts. Times are on the system clock, so two pages can be compared. */
function installProbe() {
  const now = () => performance.timeOrigin + performance.now();
  const afterNextFrame = () => new Promise((resolve) => requestAnimationFrame(() => setTimeout(() => resolve(now()))));
  const probe = { longestTaskMs: 0 };
  window.probe = probe;

  /** Sets `probe.seen` to a promise of the times at which a matching element entered the DOM and was drawn. */
  probe.watch = (selector, text) => {
    probe.seen = new Promise((resolve, reject) => {
      const observer = new MutationObserver(() => {
        if (![...document.querySelectorAll(selector)].some((element) => element.textContent.includes(text))) return;
        const inDom = now();
        observer.disconnect();
        resolve(afterNextFrame().then((drawn) => ({ inDom, drawn, sinceNavigation: drawn - performance.timeOrigin })));
      });
      observer.observe(document, { subtree: true, childList: true, characterData: true });
      setTimeout(() => reject(new Error(`"${text}" did not appear in ${selector}`)), 30_000);
    });
  };
  addEventListener(
    "keydown",
    (event) => {
      probe.pressed = performance.timeOrigin + event.timeStamp;
      probe.keyLatency = afterNextFrame().then((drawn) => drawn - probe.pressed);
    },
    { capture: true },
  );
  new PerformanceObserver((list) => {
    probe.longestTaskMs = Math.max(probe.longestTaskMs, ...list.getEntries().map(({ duration }) => duration));
  }).observe({ type: "longtask" });

  const awaited = location.protocol === "http:" && sessionStorage.getItem("probe.awaited");
  if (awaited) probe.watch(...JSON.parse(awaited));
}

async function newProbedPage(newPage) {
  const page = await newPage();
  await page.addInitScript(installProbe);
  return page;
}

/** Navigates within the page's origin, and returns the time until an element with `text` is drawn. */
async function timeLoad(page, url, selector, text) {
  await page.evaluate((awaited) => sessionStorage.setItem("probe.awaited", JSON.stringify(awaited)), [selector, text]);
  await page.goto("about:blank");
  await page.goto(url);
  return (await page.evaluate(() => probe.seen)).sinceNavigation;
}

/** Presses each key, and returns the times until the next frame. */
function timeKeys(field, keys) {
  return repeat(keys.length, async (at) => {
    await field.press(keys[at]);
    return field.evaluate(() => probe.keyLatency);
  });
}

/** The browser reports only tasks of 50 ms or more. */
async function reportLongestTask(name, page) {
  report(`${name} (0 if under 50 ms)`, await page.evaluate(() => probe.longestTaskMs), RESPONSE_TARGET_MS);
}

/** Signs in a new team's agent, and returns their page. */
async function openDesk(cluster, newPage) {
  const [team, desk] = [await createTeam(cluster), await newProbedPage(newPage)];
  await signIn(desk, cluster.urls.fra, team.agent, "/inbox");
  await goReady(desk);
  return { team, desk, composer: desk.getByRole("textbox", { name: "Reply", exact: true }) };
}

/** The desk is interactive when it has the agent's session and shows their conversation. */
async function start({ cluster, newPage }) {
  const { team, desk } = await openDesk(cluster, newPage);
  await team.openConversation("Where is my suitcase?");
  await acceptOffer(desk);
  const [url, devtools] = [desk.url(), await desk.context().newCDPSession(desk)];
  for (const cache of ["cold", "warm"]) {
    const samples = await repeat(LOADS, async () => {
      // The previous load fetches the other screens in the background.
      await sleep(1_500);
      if (cache === "cold") await devtools.send("Network.clearBrowserCache");
      return timeLoad(desk, url, "main:has(textarea):has(.load) [role=log]", "Where is my suitcase?");
    });
    report(`Desk interactive, ${cache} cache, median`, percentile(samples, 50), LOAD_TARGET_MS);
  }
}

async function messages({ cluster, newPage }) {
  const { team, desk, composer } = await openDesk(cluster, newPage);
  const widget = await openWidget(await newProbedPage(newPage), cluster, team.account, { url: cluster.urls.fra });
  await send(widget, "Hello");
  await acceptOffer(desk);

  async function timeMessage(from, to, text) {
    await from.fill(text);
    await to.evaluate((_, awaited) => probe.watch(...awaited), [LAST_MESSAGE, text]);
    await from.press("Enter");
    const { inDom } = await to.evaluate(() => probe.seen);
    return inDom - (await from.evaluate(() => probe.pressed));
  }
  const customer = widget.locator("textarea");
  reportLatency(
    "Message from widget to desk",
    await repeat(MESSAGES, (at) => timeMessage(customer, composer, `Question ${at}.`)),
  );
  reportLatency(
    "Message from desk to widget",
    await repeat(MESSAGES, (at) => timeMessage(composer, customer, `Answer ${at}.`)),
  );
}

async function transcript({ cluster, newPage }) {
  const { team, desk, composer } = await openDesk(cluster, newPage);
  const { conversationId } = await team.openConversation();
  await acceptOffer(desk);
  // Without a first reply, the conversation would return to its queue.
  await reply(desk, "How can I help?");
  await message(desk, /How can I help\?.*Sent/).waitFor();
  const say = (text) => cluster.api("ConversationService/Send", { requestId: newId(), conversationId, text });
  await desk.evaluate(() => (probe.longestTaskMs = 0));
  await inParallel(TRANSCRIPT_MESSAGES - 3, (at) =>
    say(`Message ${at}: my flight was moved, and I would like to take an earlier one.`),
  );
  await say("The last message.");
  await message(desk, "The last message.").waitFor();

  const label = `${TRANSCRIPT_MESSAGES.toLocaleString("en")} messages`;
  await reportLongestTask(`${label}: longest task while they arrive`, desk);
  report(
    `${label}: load the desk`,
    await timeLoad(desk, desk.url(), LAST_MESSAGE, "The last message."),
    LOAD_TARGET_MS,
  );
  await reportLongestTask(`${label}: longest task while loading`, desk);
  await desk.evaluate(() => (probe.longestTaskMs = 0));
  reportLatency(`${label}: keystroke to frame`, await timeKeys(composer, [..."I can move you to the flight at noon."]));
  reportLatency(
    `${label}: new message to frame`,
    await repeat(40, async (at) => {
      await desk.evaluate((awaited) => probe.watch(...awaited), [LAST_MESSAGE, `New ${at}.`]);
      const sent = performance.timeOrigin + performance.now();
      await say(`New ${at}.`);
      return (await desk.evaluate(() => probe.seen)).drawn - sent;
    }),
  );
  await reportLongestTask(`${label}: longest task in use`, desk);
}

/** Adds agents at all sites and logs them in. Their leases outlast the benchmark, so they send no heartbeats. */
async function logInAgents({ api, urls }) {
  const { version, toml } = await api("ClusterService/GetRoutingConfig");
  const timeouts = { agent_suspect_timeout: "1h", agent_lost_timeout: "2h" };
  const edits = Object.entries(timeouts).map(([key, value]) => ({
    path: ["policy", key],
    valueJson: JSON.stringify(value),
  }));
  const edited = await api("ConfigEditorService/EditRoutingConfig", { toml, edits });
  await api("ClusterService/ApplyRoutingConfig", { requestId: newId(), toml: edited.toml, expectedVersion: version });

  const sites = Object.keys(urls);
  const profile = (_, at) =>
    `[agent.many-${at}]\nname = "Agent ${at}"\nsite = "${sites[at % sites.length]}"\nskills = { travel = 1 }\n`;
  await extendRoutingConfig(api, Array.from({ length: AGENTS }, profile).join("\n"));
  const logIn = (at) =>
    api("AgentService/LogIn", { agent: `many-${at}`, requestId: newId(), deviceId: newId(), status: { ready: true } });
  // The configuration reaches each site shortly after it is applied.
  await sleep(2_000);
  await inParallel(AGENTS, logIn);
}

async function wallboard({ cluster, newPage }) {
  const team = await createTeam(cluster);
  await logInAgents(cluster);
  const page = await newProbedPage(newPage);
  await signIn(page, cluster.url, team.supervisor, "/wallboard");

  const count = AGENTS.toLocaleString("en");
  const label = `${count} agents`;
  report(
    `${label}: load the wallboard`,
    await timeLoad(page, page.url(), ".agents footer", `of ${count}`),
    LOAD_TARGET_MS,
  );
  await reportLongestTask(`${label}: longest task while loading`, page);
  await page.evaluate(() => (probe.longestTaskMs = 0));
  await sleep(WATCH_MS);
  await reportLongestTask(`${label}: longest task in ${WATCH_MS / 1_000} s`, page);
  const search = [..."agent 512", ...Array(9).fill("Backspace")];
  reportLatency(
    `${label}: filter keystroke to frame`,
    await timeKeys(page.getByRole("searchbox"), [...search, ...search]),
  );
}

/** Times a notice from the start of the call that opens its incident. The widgets are spread over the sites. */
async function notice({ cluster, newPage }) {
  const [{ account }, text] = [await createTeam(cluster), "Bookings are delayed."];
  const widget = await openWidget(await newProbedPage(newPage), cluster, account);
  const [urls, polls] = [Object.values(cluster.urls), []];
  await inParallel(WIDGETS, async (at) => polls.push(await watchNotices(urls[at % urls.length], account, text)));
  await widget.locator(".notices").evaluate((_, awaited) => probe.watch(...awaited), [".notices", text]);
  // The last long polls are still on their way to their nodes.
  await sleep(1_000);

  const details = {
    title: "Benchmark",
    kind: "INCIDENT_KIND_TECHNICAL_FAULT",
    severity: "SEVERITY_MAJOR",
    scope: { accounts: [account] },
    notice: { texts: { en: text } },
  };
  const opened = performance.timeOrigin + performance.now();
  await cluster.api("IncidentService/OpenIncident", { requestId: newId(), details });
  const samples = (await Promise.all(polls.map(({ received }) => received))).map((time) => time - opened);
  const label = `Notice to ${WIDGETS.toLocaleString("en")} long polls`;
  report(`${label}, p50`, percentile(samples, 50), NOTICE_TARGET_MS);
  report(`${label}, last`, percentile(samples, 100), NOTICE_TARGET_MS);
  report(
    `${label}: drawn in a widget`,
    (await widget.locator(".notices").evaluate(() => probe.seen)).drawn - opened,
    NOTICE_TARGET_MS,
  );
}

await runParts({ start, messages, transcript, wallboard, notice });
console.table(figures);
