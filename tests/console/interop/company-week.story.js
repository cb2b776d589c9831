// An agent in the console answers one visitor after another in the widget, throughout the chaos scenario
// `company-week`. No page is ever reloaded. `chaos/src/week/parties/program.rs` defines the calls to the ledger.

import { connect } from "node:net";
import { text as readText } from "node:stream/consumers";
import { setTimeout as pause } from "node:timers/promises";

import { apiClient } from "../support/cluster.js";
import { goReady, message, reply, transcript } from "../support/desk.js";
import { expect, signIn, test } from "../support/fixtures.js";
import { publishEmbedCode, send, widgetOf, transcript as widgetTranscript } from "../support/widget.js";

const { LEDGER, CLUSTER_URL, ANTIPHON_TOKEN, ACCOUNT, AGENT: agent, AGENT_PASSWORD } = process.env;
const MESSAGES_PER_VISITOR = 10;
const TYPING_MS = 4_000;
const LOOK_INTERVAL_MS = 1_000;
const FAILOVER_LOG_MS = 10_000;
/** A page that has not recovered within this time has failed. DNS needs up to a minute. */
const PATIENCE = { timeout: 90_000 };
/** A visitor who sees no widget for this long leaves. Their browser may wait for a dead site for minutes. */
const WIDGET_PATIENCE = { timeout: 15_000 };

async function ledger(call, fields) {
  const socket = connect(LEDGER);
  socket.write(`${JSON.stringify({ call, ...fields })}\n`);
  return JSON.parse(await readText(socket));
}

const log = (text) => process.stdout.write(`${new Date().toISOString().slice(11, 19)} ${text}\n`);

/** Saves a picture of every open page. */
async function photograph(week, label) {
  week.pictures += 1;
  const name = `${String(week.pictures).padStart(2, "0")}-${label.replaceAll(/\W+/g, "-")}`;
  log(`picture ${name}`);
  for (const [screen, page] of Object.entries({ console: week.desk, widget: week.shop })) {
    // A visitor may leave at this moment.
    const path = `${test.info().project.outputDir}/${name}-${screen}.png`;
    await page?.screenshot({ path }).catch((error) => log(`no picture of the ${screen}: ${error.message}`));
  }
}

/** Returns the state of the desk, as the ledger names it. */
async function deskState(desk) {
  const banners = await desk.getByRole("status", { name: "Connection" }).allTextContents();
  if (banners.join().includes("Reconnecting")) return "disconnected";
  return (await desk.getByRole("button", { name: "Status: Ready" }).isVisible()) ? "ready" : "not_ready";
}

/** Reports the desk's state until the week is over. Takes pictures when it changes, and after each event. */
async function watch(week) {
  const photographed = new Set();
  let shown;
  while (!week.isOver) {
    const { ended, isStopping } = await ledger("orders");
    week.isStopping = isStopping;
    for (const event of ended.filter((name) => !photographed.has(name))) {
      photographed.add(event);
      await photograph(week, `after ${event}`);
    }
    const state = await deskState(week.desk);
    if (state !== shown) {
      shown = state;
      log(`the desk is ${state}`);
      await ledger("desk", { agent, state });
      await photograph(week, `desk ${state}`);
    }
    await pause(LOOK_INTERVAL_MS);
  }
}

/** Accepts any offer, and waits until the timeline shows a text. A chat can be offered again after an outage. */
async function read(desk, text) {
  const offer = desk.getByRole("group", { name: /^Offer from/ }).first();
  await expect(message(desk, text).or(offer).first()).toBeVisible(PATIENCE);
  if (!(await offer.isVisible())) return;
  const thread = await offer.getAttribute("data-conversation");
  await ledger("acted", { agent, thread, act: "accepting" });
  await offer.getByRole("button", { name: "Accept" }).click();
  await expect(offer).toBeHidden(PATIENCE);
  await expect(desk).toHaveURL(new RegExp(`/inbox/mine/${thread}$`), PATIENCE);
  await ledger("acted", { agent, thread, act: "accepted" });
  await expect(message(desk, text)).toBeVisible(PATIENCE);
}

/** Has the customer write, and the agent answer. Returns both texts. */
async function exchange(desk, widget, customer) {
  const request = await ledger("request", { customer });
  const question = `Has my parcel left yet? ${request}`;
  const askedAt = performance.now();
  await send(widget, question);
  const receipt = widget.locator(".msg.out").filter({ hasText: request }).locator(".receipt");
  await expect(receipt).toHaveText(/Delivered|Read|Seen/, PATIENCE);
  await ledger("settled", { marker: request, outcome: "acknowledged" });
  await read(desk, question);
  await ledger("desk_saw", { text: question });
  const readMs = Math.round(performance.now() - askedAt);

  await pause(TYPING_MS);
  const marker = await ledger("reply", { agent, read: question });
  const answer = `It is on its way. ${marker}`;
  const answeredAt = performance.now();
  await reply(desk, answer);
  await expect(message(desk, answer).locator(".stamp time")).toBeVisible(PATIENCE);
  await ledger("settled", { marker, outcome: "acknowledged" });
  await expect(widgetTranscript(widget)).toContainText(answer, PATIENCE);
  log(`the question took ${readMs} ms, and the answer ${Math.round(performance.now() - answeredAt)} ms`);
  return [question, answer];
}

/** Reports every message that the customer has received. A text that is shown twice counts as two copies. */
async function reportWidget(widget, customer) {
  const texts = await widget.locator(".msg:not(.out) .message-text").allTextContents();
  for (const [at, text] of texts.entries()) {
    const copy = String(texts.slice(0, at).filter((earlier) => earlier === text).length);
    await ledger("customer_saw", { customer, copy, text });
  }
}

/** Logs a page's failed requests and the answers that follow one, which show how it has changed sites. */
function logFailovers(page) {
  const startedMs = new WeakMap();
  let failedMs = 0;
  const describe = (request, outcome) =>
    log(`${request.url()} ${outcome} at ${Date.now()}, after ${Date.now() - startedMs.get(request)} ms`);
  page.on("request", (request) => startedMs.set(request, Date.now()));
  page.on("requestfailed", (request) => {
    failedMs = Date.now();
    describe(request, `failed with ${request.failure()?.errorText}`);
  });
  page.on("response", (response) => {
    if (Date.now() - failedMs < FAILOVER_LOG_MS) describe(response.request(), `returned ${response.status()}`);
  });
}

/** Lets one visitor after another come to the website, until one of them sees the widget. */
async function arrive(week, newPerson, website) {
  await expect(async () => {
    await week.shop?.context().close();
    week.shop = await newPerson();
    logFailovers(week.shop);
    log("a visitor arrives");
    await week.shop.goto(website, { waitUntil: "commit" });
    await widgetOf(week.shop).getByRole("button", { expanded: false }).click(WIDGET_PATIENCE);
  }).toPass(PATIENCE);
}

/** Plays one visitor's chat, which the agent resolves. Both screens must show each message once, in order. */
async function visit(week) {
  const { desk, shop } = week;
  const customer = await ledger("customer", { addresses: [] });
  const widget = widgetOf(shop);
  const texts = [];
  while (texts.length === 0 || (texts.length < 2 * MESSAGES_PER_VISITOR && !week.isStopping)) {
    try {
      texts.push(...(await exchange(desk, widget, customer)));
    } finally {
      await reportWidget(widget, customer);
    }
    for (const screen of [transcript(desk), widgetTranscript(widget)]) {
      const shown = screen.locator(".message-text").filter({ hasText: /^(Has my parcel|It is on its way)/ });
      await expect(shown).toHaveText(texts, PATIENCE);
    }
    await pause(TYPING_MS);
  }
  await desk.getByRole("button", { name: "Resolve", exact: true }).click();
  await expect(widget.locator("header")).toContainText(/ended/i, PATIENCE);
  const finish = desk.getByRole("button", { name: "Finish wrap-up" });
  await finish.click(PATIENCE);
  await expect(finish).toBeHidden(PATIENCE);
}

test("an agent and their customers chat throughout a bad week", async ({ page: desk, newPerson }) => {
  test.setTimeout(0);
  const cluster = { url: CLUSTER_URL, api: apiClient(CLUSTER_URL, ANTIPHON_TOKEN) };
  const website = await publishEmbedCode(cluster, ACCOUNT);
  await signIn(desk, CLUSTER_URL, agent, "/inbox", AGENT_PASSWORD);
  await goReady(desk);
  const failures = [];
  desk.on("load", () => failures.push("the console has reloaded itself"));

  const week = { desk, shop: undefined, pictures: 0, isStopping: false, isOver: false };
  const watching = watch(week);
  while (!week.isStopping) {
    try {
      await arrive(week, newPerson, website);
      await visit(week);
    } catch (error) {
      failures.push(error.message);
      log(error.stack);
      await photograph(week, "failure");
    }
  }
  week.isOver = true;
  await watching;
  expect(failures).toEqual([]);
});
