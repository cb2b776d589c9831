// The company benchmark's list of requests, compared with those that the console makes.
//
// After a change of the console's requests, update the list, so that the benchmark still measures the real load.

import { readFileSync } from "node:fs";

import { acceptOffer, goReady } from "../support/desk.js";
import { createTeam, expect, newId, signIn, test, typeInPalette } from "../support/fixtures.js";
import { openRow, openView, rows } from "../support/inbox.js";
import { connectChannels } from "../support/simulator.js";

const LIST = new URL("../../../crates/testing/console-page/console-requests.json", import.meta.url);
const script = JSON.parse(readFileSync(LIST, "utf8"));
const { topics, desk, supervisor } = script;
const openConsole = [script.changes, ...script.open_console];
/** A stream's request follows one byte of flags and four of length. */
const HEADER_BYTES = 5;
/** A pause between two polls includes the response time, and a busy browser's delays. */
const PAUSE_FACTOR_MAX = 1.4;
/** A page merges reports of its presence that follow each other faster than a person's steps do. */
const STEP_PAUSE_MS = 1_500;
/** A pushed change can make a page repeat a read, so a method may be called this much more often than is listed. */
const REPEATS = { factor: 1.25, extra: 3 };

/** Returns true if a value equals a listed one, in which a variable such as `$ticketId` matches anything. */
function fits(listed, value) {
  if (typeof listed === "string" && listed.startsWith("$")) return value !== undefined;
  if (typeof listed !== "object" || typeof value !== "object") return listed === value;
  return Object.keys({ ...listed, ...value }).every((key) => fits(listed[key], value[key]));
}

/** Returns true if a call has the listed request, or the `alternative` that a test has added. */
const matches = (listed, call) =>
  listed.method === call.method && [listed.request, listed.alternative].some((request) => fits(request, call.request));
const withoutPresence = ({ request }) => ({ ...request, presence: undefined });
const median = (numbers) => numbers.toSorted((a, b) => a - b)[(numbers.length - 1) >> 1];
const countOf = (calls, method) => calls.filter((call) => call.method === method).length;

/** Records the calls of a signed-in page, which may also make those of `polls` and `topics` at any time. */
async function record(page, polls = []) {
  await page.goto("about:blank");
  const made = [];
  const listed = Object.values(topics).flat(2);
  page.on("request", (request) => {
    if (request.method() !== "POST") return;
    const isStream = request.headers()["content-type"] === "application/connect+json";
    const body = request.postDataBuffer().subarray(isStream ? HEADER_BYTES : 0);
    made.push({ method: request.url().split(".").at(-1), request: JSON.parse(body), atMs: Date.now() });
  });
  return {
    /** Runs `act`, and waits until the page has made every call of these actions. Returns the result of `act`. */
    async step(actions, act) {
      const lastReportMs = () => made.findLast(({ method }) => method.endsWith("SetPresence"))?.atMs ?? 0;
      await expect.poll(() => Date.now() - lastReportMs()).toBeGreaterThan(STEP_PAUSE_MS);
      const [calls, start] = [actions.flat(3), made.length];
      listed.push(...calls);
      const result = await act();
      const missing = () => calls.filter((wanted) => !made.slice(start).some((call) => matches(wanted, call)));
      await expect.configure({ soft: true }).poll(missing, "listed, but not made").toEqual([]);
      return result;
    },
    /** Lists calls whose timing the test does not control. */
    allow: (calls) => listed.push(...calls),
    /** Waits for two pauses of each poll, and checks that their median has the listed length. */
    async expectPolls() {
      const start = made.length;
      function pauses(poll) {
        const calls = made.slice(start).filter((call) => matches(poll.call, call));
        return calls.slice(1).map(({ atMs }, index) => atMs - calls[index].atMs);
      }
      const tooRare = () => polls.filter((poll) => pauses(poll).length < 2);
      await expect.poll(tooRare, { message: "listed, but not polled", timeout: 75_000 }).toEqual([]);
      for (const poll of polls) {
        const { method } = poll.call;
        const factor = median(pauses(poll)) / poll.every_ms;
        expect.soft(factor, `the pause of ${method}`).toBeGreaterThan(1 / PAUSE_FACTOR_MAX);
        expect.soft(factor, `the pause of ${method}`).toBeLessThan(PAUSE_FACTOR_MAX);
      }
    },
    /** Checks that the page has made no other calls, and none much more often than is listed. */
    expectNothingElse() {
      const others = made.filter((call) => !polls.some((poll) => matches(poll.call, call)));
      const unlisted = others.filter((call) => !listed.some((known) => matches(known, call)));
      expect.soft(unlisted, "made, but not listed").toEqual([]);
      for (const method of new Set(others.map((call) => call.method))) {
        const countMax = countOf(listed, method) * REPEATS.factor + REPEATS.extra;
        expect.soft(countOf(others, method), `the calls of ${method}`).toBeLessThanOrEqual(countMax);
      }
    },
  };
}

/** Types a reply, and waits until the page has reported that, as it does while a person writes. */
async function typeReply(page, text) {
  const reported = page.waitForRequest(
    (request) => /(SetPresence|SendIndicator)$/.test(request.url()) && request.postDataJSON().typing,
  );
  await page.getByRole("textbox", { name: "Reply", exact: true }).click();
  await page.keyboard.type(text);
  await reported;
}

/** Finds a mail, and answers it. */
async function workOnMail(page, { step, allow }, { phone, mail }) {
  await phone(mail, "clara@example.com", "Clara Jensen").write("Where is it?", { subject: "Late parcel" });
  // A pushed change or a late stream makes the page list the view again, without its presence.
  allow(desk.open_view.flat().map((call) => ({ ...call, request: withoutPresence(call) })));
  await step([desk.open_view], () => openView(page, "Unassigned"));
  await step([desk.open_mail], () => openRow(page, "Late parcel"));
  // The page reads the ticket again if the change is pushed before the reply's response arrives.
  allow(desk.answer_mail.at(-1));
  await step([desk.save_draft, desk.answer_mail.slice(0, -1)], async () => {
    await Promise.all([page.waitForResponse(/SaveDraft$/), typeReply(page, "It is on its way")]);
    await page.keyboard.press("Control+Enter");
  });
}

/** Accepts two chats, returns to the first, and finishes it. */
async function workOnChats(page, { step, allow }, team) {
  // These calls create the profile, or follow the ticket's first changes and the visitor's details, early in a chat.
  const [accepted, confirmed, repeatedReads] = desk.accept_offer;
  const accept = [desk.see_offer, accepted, confirmed, desk.open_chat];
  async function openChat(name) {
    allow(repeatedReads);
    const conversation = await team.openConversation("Hello", name);
    await acceptOffer(page);
    return conversation;
  }
  await step([desk.go_ready], () => goReady(page));
  const { conversationId, api } = await step(accept, () => openChat("Casey Customer"));
  await step([desk.read_message], () =>
    api("ConversationService/Send", { requestId: newId(), conversationId, text: "My parcel is late" }),
  );
  await step([desk.answer_chat], async () => {
    await typeReply(page, "Let me look");
    await page.keyboard.press("Enter");
  });
  await step(accept, () => openChat("Dana Customer"));
  await step([desk.open_chat], () => rows(page).filter({ hasText: "Casey" }).getByRole("link").click());
  const [ended, wrappedUp] = desk.finish_chat;
  await step([ended], () => api("ConversationService/Close", { requestId: newId(), conversationId }));
  await step([wrappedUp, desk.open_chat], () => page.getByRole("button", { name: "Finish wrap-up" }).click());
}

test("a working agent's page makes the requests of the benchmark's desks", async ({ page, cluster }) => {
  test.slow();
  const team = await createTeam(cluster, { queueOptions: "" });
  const channels = await connectChannels(cluster, team);
  await signIn(page, cluster.urls.fra, team.agent, "/inbox/mine");
  const calls = await record(page, desk.polls);
  // On a slow machine, SetPresence reports the focus, so the first ListView may omit it.
  calls.allow(script.report_focus.flat());
  const open = desk.open.flat().map((call) => ({ ...call, alternative: withoutPresence(call) }));
  await calls.step([openConsole, desk.session, open], () => page.goto(`${cluster.urls.fra}/inbox/mine`));
  await workOnMail(page, calls, channels);
  await workOnChats(page, calls, team);
  await calls.step([desk.search], () => typeInPalette(page, "parcel"));
  await calls.expectPolls();
  calls.expectNothingElse();
});

test("a wallboard makes the requests of the benchmark's wallboards", async ({ page, cluster, team }) => {
  await signIn(page, cluster.urls.fra, team.supervisor, "/wallboard");
  const calls = await record(page, supervisor.polls);
  await calls.step([openConsole, script.report_focus, supervisor.statistics, supervisor.open_wallboard], () =>
    page.goto(`${cluster.urls.fra}/wallboard`),
  );
  await calls.expectPolls();
  calls.expectNothingElse();
});

test("a report makes the requests of the benchmark's reports", async ({ page, cluster, team }) => {
  await signIn(page, cluster.urls.fra, team.supervisor, "/wallboard");
  const calls = await record(page);
  // The inbox starts in the background, as it does behind a wallboard.
  calls.allow(supervisor.open_wallboard.at(-1));
  await calls.step([openConsole, script.report_focus, supervisor.open_report], () =>
    page.goto(`${cluster.urls.fra}/reports`),
  );
  calls.expectNothingElse();
});
