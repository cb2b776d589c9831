// Tests a mailbox with real mail: one to the admin, and one that the mailbox sends to itself and must receive.

import { me } from "../../app/session.js";
import { icon } from "../../components/icon.js";
import { allPages } from "../../components/list.js";
import { ErrorBanner } from "../../components/states.js";
import { connection, newId, sleep } from "../../lib/api/connection.js";
import { dateTime } from "../../lib/format.js";
import { useQuery } from "../../lib/hooks.js";
import { language } from "../../lib/i18n.js";
import { html } from "../../lib/preact.js";
import { Part } from "../step.js";
import { t } from "./messages.js";
import { MailProblem, ProblemBanner } from "./problems.js";
import { SLOW_CALL } from "./values.js";

/** @typedef {{signIn?: string, account?: string}} Source */
/** @typedef {import("./values.js").Provider} Provider */
/**
 * `copy` is the mail to the admin. `seconds` is absent if the other mail has not arrived.
 * @typedef {{problem?: channels.MailProblem, copy?: {address: string, problem?: channels.MailProblem}, seconds?: number, signed?: boolean}} Result
 */

const PATIENCE_MS = 60_000;
/** Each look signs in, and providers limit how often that may happen. */
const INTERVAL_MAX_MS = 8_000;

/** @param {Source} mailbox @param {string} address @param {AbortSignal} signal */
function send(mailbox, address, signal) {
  const request = { requestId: newId(), mailbox, address, language: language.value };
  return connection.call("MailboxService/SendTestMail", request, { ...SLOW_CALL, signal });
}

/** @param {Source} mailbox @param {string} ownAddress @param {AbortSignal} signal */
async function sendCopy(mailbox, ownAddress, signal) {
  const pages = await allPages((pageToken) => connection.call("UserService/ListUsers", { pageToken }, { signal }));
  const users = pages.flatMap((page) => page.users);
  const address = users.find(({ name }) => name === me().name)?.email;
  if (!address || address.toLowerCase() === ownAddress.toLowerCase()) return undefined;
  return { address, problem: (await send(mailbox, address, signal)).problem };
}

/** @param {Source} mailbox @param {string} ownAddress @param {AbortSignal} signal @returns {Promise<Result>} */
async function roundTrip(mailbox, ownAddress, signal) {
  const copy = await sendCopy(mailbox, ownAddress, signal);
  const startedMs = Date.now();
  const { problem, reference } = await send(mailbox, "", signal);
  if (problem) return { problem };
  for (let pauseMs = 1_000; !signal.aborted && Date.now() - startedMs < PATIENCE_MS; pauseMs *= 1.5) {
    await sleep(Math.min(pauseMs, INTERVAL_MAX_MS), signal);
    const found = await connection.call(
      "MailboxService/FindTestMail",
      { mailbox, reference },
      { ...SLOW_CALL, signal },
    );
    if (found.problem) return { problem: found.problem };
    if (found.arrived) return { copy, seconds: Math.round((Date.now() - startedMs) / 1000), signed: found.signed };
  }
  return { copy };
}

/** @param {{result: Result, provider: Provider, isOn: boolean}} props */
function Outcome({ result: { problem, copy, seconds, signed }, provider, isOn }) {
  if (problem) return html`<${ProblemBanner} problem=${problem} provider=${provider} />`;
  const hasArrived = seconds !== undefined;
  const works = hasArrived && !copy?.problem;
  /** @param {import("../../components/icon.js").IconName} symbol @param {string} text @param {import("../../lib/preact.js").Children} [end] */
  const line = (symbol, text, end) => html`<li>${icon(symbol, "s")}<span class="grow wrap">${text}</span>${end}</li>`;
  const place = isOn
    ? html`<a class="link" href="/inbox">${t("seeInInbox")}</a>`
    : html`<span class="soft sm">${t("inInboxLater")}</span>`;
  const copyLine =
    copy &&
    (copy.problem
      ? line(
          "x",
          t("copyRefused", { address: copy.address }),
          html`<div><${MailProblem} problem=${copy.problem} provider=${provider} /></div>`,
        )
      : line("check", t("copySent", { address: copy.address })));
  return html`<div class="banner result ${works ? "ok" : "warn"}">
    <p class="row">${icon(works ? "circle-check" : "triangle-alert")}<strong>${t(works ? "works" : "worksPartly")}</strong></p>
    <ul>
      ${copyLine}
      ${hasArrived ? line("check", t("arrived", { count: seconds }), place) : line("x", t("notArrived"))}
      ${hasArrived && (signed ? line("check", t("signed")) : line("info", t("maybeUnsigned")))}
    </ul>
  </div>`;
}

/**
 * Runs a test whenever `startedMs` changes to a time. `source` is absent until the user has signed in.
 * @param {{source: Source | undefined, address: string, provider: Provider, startedMs: number, onStart: () => void}} props
 */
export function TestPart({ source, address, provider, startedMs, onStart }) {
  const isStarted = !!source && startedMs > 0;
  const { data, error } = useQuery(
    async (signal) => (isStarted ? roundTrip(source, address, signal) : undefined),
    [isStarted && startedMs],
  );
  const isBusy = isStarted && !data && !error;
  const action = html`${isStarted && html`<span class="muted sm">${dateTime(startedMs)}</span>`}
    ${
      source &&
      html`<button type="button" class="btn small" aria-busy=${isBusy} onClick=${() => isBusy || onStart()}>
        ${icon("refresh-cw")}${t(isStarted ? "testAgain" : "sendTest")}
      </button>`
    }`;
  return html`<${Part} title=${t("test")} action=${action}>
    <div role="status">
      ${!isStarted && html`<p class="muted wrap">${t(source ? "testText" : "testNeedsSignIn")}</p>`}
      ${isBusy && html`<p class="muted wrap">${t("testing")}</p>`}
      ${data && html`<${Outcome} result=${data} provider=${provider} isOn=${!!source?.account} />`}
    </div>
    <${ErrorBanner} error=${error} />
  <//>`;
}
