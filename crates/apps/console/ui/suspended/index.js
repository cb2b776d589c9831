// The inbox's view of suspended mail, at `/inbox/suspended`. The query has `message`, `automatic` and `account`.

import { onTopic } from "../app/changes.js";
import { t as app } from "../app/messages.js";
import { Refresher } from "../app/refresher.js";
import { route, setQuery } from "../app/router.js";
import { Dialog } from "../components/dialog.js";
import { EXPORT_ROWS_MAX, ExportButton, toSheet } from "../components/export.js";
import { Checkbox } from "../components/forms/field.js";
import { icon } from "../components/icon.js";
import { Tabs } from "../components/menu.js";
import { t as common } from "../components/messages.js";
import { Empty, ErrorBanner, PartialBanner, whenLoaded } from "../components/states.js";
import { plain } from "../components/text/text.js";
import { toast, toastError } from "../components/toast.js";
import { channelName, channelTile } from "../inbox/channels/channels.js";
import { ApiError } from "../lib/api/connect.js";
import { dateTime } from "../lib/format.js";
import { useAction } from "../lib/hooks.js";
import { accountName } from "../lib/names.js";
import { html, signal, useEffect, useMemo, useState } from "../lib/preact.js";
import { t } from "./messages.js";
import { PAGE_SIZE, decide, listMessages, listSimilar, nextOpenId } from "./model.js";
import { Reader, causeOf, senderOf, subjectOf } from "./reader.js";

/** @typedef {import("./model.js").Listing} Listing */
/** @typedef {import("./reader.js").OnDecide} OnDecide */
/** @typedef {{decision: Parameters<OnDecide>[0], messages: channels.SuspendedMessage[]}} Question */

let stopCounting = () => {};

/** The number of messages that await a decision, counted up to 100 and without automatic mail. It loads while it is shown. */
export const suspendedCount = signal(0, {
  watched() {
    stopCounting = onTopic("INBOX_TOPIC_SUSPENDED", countMessages);
  },
  unwatched: () => stopCounting(),
});

async function countMessages() {
  const { messages } = await listMessages({}, PAGE_SIZE);
  suspendedCount.value = Math.min(messages.length, PAGE_SIZE);
}

/** Keeps a list of messages current. @param {string} account @param {boolean} automatic */
function useListing(account, automatic) {
  const list = useMemo(() => {
    const state = signal(/** @type {{data?: Listing, error?: ApiError}} */ ({}));
    const size = { wanted: PAGE_SIZE };
    const refresher = new Refresher(async () => {
      try {
        state.value = { data: await listMessages({ account, automatic }, size.wanted) };
      } catch (error) {
        if (error instanceof ApiError) state.value = { data: state.peek().data, error };
        throw error;
      }
    });
    return { state, size, refresher };
  }, [account, automatic]);
  const reload = () => list.refresher.refresh();
  useEffect(() => {
    const unsubscribe = onTopic("INBOX_TOPIC_SUSPENDED", reload);
    return () => {
      unsubscribe();
      list.refresher.stop();
    };
  }, [list]);
  const { data, error } = list.state.value;
  function showMore() {
    list.size.wanted = (data?.messages.length ?? 0) + PAGE_SIZE;
    reload();
  }
  return { data, error, reload, showMore };
}

/** @param {{message: channels.SuspendedMessage, isOpen: boolean, isChecked: boolean, onToggle: () => void}} props */
function Row({ message, isOpen, isChecked, onToggle }) {
  const { key, tone } = causeOf(message);
  const query = new URLSearchParams(route.value.query);
  query.set("message", message.id);
  return html`<li class=${isOpen ? "is-open" : ""}>
    <label><input type="checkbox" aria-label=${t("select", { subject: subjectOf(message) })} checked=${isChecked} onChange=${onToggle} /></label>
    <a href="/inbox/suspended?${query}" aria-current=${isOpen ? "true" : undefined}>
      ${channelTile(message.account)}
      <div>
        <p class="row"><span class="wrap medium">${plain(senderOf(message))}</span><time class="end muted xs">${dateTime(message.receivedWallMs)}</time></p>
        <p class="clip">${plain(subjectOf(message))}</p>
        <p class="row">
          <span class="clip grow muted sm">${plain(channelName(message.account) || accountName(message.account))}</span><span class="badge ${tone}">${t(key)}</span>
        </p>
      </div>
    </a>
  </li>`;
}

/** @param {{listing: Listing, openId: string, isBusy: boolean, onDecide: OnDecide, onMore: () => void}} props */
function Messages({ listing: { messages, hasMore }, openId, isBusy, onDecide, onMore }) {
  const [checkedIds, setCheckedIds] = useState(/** @type {string[]} */ ([]));
  const checked = messages.filter(({ id }) => checkedIds.includes(id));
  const releasable = checked.filter((message) => message.releasable);
  const isAll = checked.length === messages.length;
  const toggle = (/** @type {string} */ id) =>
    setCheckedIds(checkedIds.includes(id) ? checkedIds.filter((other) => other !== id) : [...checkedIds, id]);
  return html`<div class="row selection sm">
      <${Checkbox} label=${checked.length > 0 ? t("selected", { count: checked.length }) : t("selectAll")} checked=${isAll}
        indeterminate=${checked.length > 0 && !isAll} onChange=${() => setCheckedIds(isAll ? [] : messages.map(({ id }) => id))} />
      ${
        checked.length > 0 &&
        html`<button type="button" class="btn small end" disabled=${releasable.length === 0} aria-busy=${isBusy}
            onClick=${() => onDecide("release", releasable)}>${t("release")}</button>
          <button type="button" class="btn small" aria-busy=${isBusy} onClick=${() => onDecide("delete", checked)}>${t("delete")}</button>`
      }
    </div>
    <div class="scroll">
      <ul>${messages.map(
        (message) => html`<${Row} key=${message.id} message=${message} isOpen=${message.id === openId}
          isChecked=${checkedIds.includes(message.id)} onToggle=${() => toggle(message.id)} />`,
      )}</ul>
      ${hasMore && html`<button type="button" class="btn small more" onClick=${onMore}>${common("showMore")}</button>`}
    </div>`;
}

/** Confirms a deletion, or that a sender is always allowed. @param {Question & {onSubmit: (signal: AbortSignal) => Promise<unknown>, onClose: () => void}} props */
function Confirmation({ decision, messages, onSubmit, onClose }) {
  // Closing the dialog stops a long deletion.
  const closing = useMemo(() => new AbortController(), []);
  useEffect(() => () => closing.abort(), [closing]);
  const texts =
    decision === "delete"
      ? {
          title: t("deleteQuestion", { count: messages.length }),
          description: t("deleteText"),
          submitLabel: t("delete"),
        }
      : {
          title: t("allowQuestion", { sender: messages.map(senderOf).join(", ") }),
          description: t("allowText"),
          submitLabel: t("alwaysAllow"),
        };
  return html`<${Dialog} ...${texts} danger=${decision === "delete"} onSubmit=${() => onSubmit(closing.signal)} onClose=${onClose} />`;
}

/** @param {string} account @param {boolean} automatic */
async function loadSheet(account, automatic) {
  const { messages: rows, missingCells } = await listMessages({ account, automatic }, EXPORT_ROWS_MAX + 1);
  return toSheet(
    [
      [t("receivedAt"), (message) => dateTime(message.receivedWallMs)],
      [t("senderColumn"), senderOf],
      [t("subjectColumn"), subjectOf],
      [t("channelColumn"), (message) => channelName(message.account) || accountName(message.account)],
      [t("causeColumn"), (message) => t(causeOf(message).key)],
    ],
    { rows, missingCells },
  );
}

/** Renders the list and the reader, as two columns of the inbox. */
export function SuspendedPanes() {
  const { query } = route.value;
  const account = query.get("account") ?? "";
  const automatic = query.has("automatic");
  const openId = query.get("message") ?? "";
  const listing = useListing(account, automatic);
  const action = useAction();
  const [question, setQuestion] = useState(/** @type {Question | undefined} */ (undefined));
  /** @param {Question} answered @param {AbortSignal} [abort] */
  async function carryOut({ decision, messages }, abort) {
    const { done, error } = await decide(decision, messages, abort);
    listing.reload();
    const shownId = route.peek().query.get("message") ?? "";
    if (done.includes(shownId)) setQuery({ message: nextOpenId(listing.data?.messages ?? [], shownId, done) });
    if (done.length > 0) toast(t(decision === "delete" ? "deleted" : "released", { count: done.length }));
    if (error) toastError(error);
  }
  /** @type {OnDecide} */
  const onDecide = (decision, messages) =>
    decision === "release"
      ? void action.run(() => carryOut({ decision, messages }))
      : setQuestion({ decision, messages });
  /** @type {import("./reader.js").OnDeleteSimilar} */
  const onDeleteSimilar = (example, property) =>
    void action.run(async () => {
      await listSimilar({ account, automatic }, example, property).then(
        (messages) => setQuestion({ decision: "delete", messages }),
        toastError,
      );
    });
  const tabs = [
    { id: "", label: t("toReview") },
    { id: "1", label: t("automaticMail") },
  ];
  return html`<section class="suspended-list ${openId ? "has-selection" : ""}" aria-label=${app("suspended")}>
      <header class="bar">
        <h2 class="grow clip">${app("suspended")}</h2>
        ${
          account &&
          html`<button type="button" class="btn small" aria-label=${t("allAccounts", { account: accountName(account) })} onClick=${() => setQuery({ account: "" })}>
            <span class="clip">${plain(accountName(account))}</span>${icon("x")}
          </button>`
        }
        <${ExportButton} name=${app("suspended")} load=${() => loadSheet(account, automatic)} />
      </header>
      <${Tabs} label=${app("suspended")} tabs=${tabs} selected=${automatic ? "1" : ""}
        onSelect=${(/** @type {string} */ id) => setQuery({ automatic: id, message: "" })} />
      ${whenLoaded(
        listing,
        (data) => html`<${ErrorBanner} error=${listing.error} /><${PartialBanner} cells=${data.missingCells} />
          ${
            data.messages.length > 0
              ? html`<${Messages} listing=${data} openId=${openId} isBusy=${action.busy} onDecide=${onDecide} onMore=${listing.showMore} />`
              : data.missingCells.length === 0 && html`<${Empty} icon="circle-check" tone="ok" title=${t("empty")} />`
          }`,
      )}
    </section>
    <section class="suspended-reader ${openId ? "has-selection" : ""}" aria-label=${t("reader")}>
      ${
        openId
          ? html`<${Reader} key=${openId} id=${openId} isBusy=${action.busy} onDecide=${onDecide} onDeleteSimilar=${onDeleteSimilar} />`
          : html`<${Empty} icon="mail-warning" tone="neutral" title=${t("choose")} text=${t(automatic ? "chooseAutomaticText" : "chooseText")} />`
      }
    </section>
    ${question && html`<${Confirmation} ...${question} onSubmit=${(/** @type {AbortSignal} */ abort) => carryOut(question, abort)} onClose=${() => setQuestion(undefined)} />`}`;
}
