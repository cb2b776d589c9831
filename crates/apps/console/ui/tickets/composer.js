// Writes a public reply or an internal comment. Each has its own draft, so that switching never publishes a comment.

import { me } from "../app/session.js";
import { icon } from "../components/icon.js";
import { ErrorBanner } from "../components/states.js";
import { plain } from "../components/text.js";
import { toast } from "../components/toast.js";
import { readDraft, removeSent, writeDraft } from "../conversations/drafts.js";
import { triggerAt } from "../desk/completion.js";
import { AttachButton } from "../desk/draft-files.js";
import { t as desk } from "../desk/messages.js";
import { Suggestions } from "../desk/suggestions.js";
import { problemText } from "../desk/uploads.js";
import { FILES_MAX, fileSize } from "../lib/attachments.js";
import { ApiError, toApiError } from "../lib/connect.js";
import { newId } from "../lib/connection.js";
import { isSendKey, useAction } from "../lib/hooks.js";
import { html, useId, useRef, useState } from "../lib/preact.js";
import { uploadTicketFile } from "../lib/ticket-files.js";
import { catalog } from "./data.js";
import { isActive, isClosed } from "./labels.js";
import { t } from "./messages.js";

/** A file without `id` is still being uploaded. @typedef {{file: File, isPublic: boolean, id?: string}} DraftFile */

const SUGGESTIONS_MAX = 6;

/** Uploads the files of both drafts, and returns those of one. @param {string} ticketId @param {boolean} isPublic */
function useFiles(ticketId, isPublic) {
  const [all, setAll] = useState(/** @type {DraftFile[]} */ ([]));
  const files = all.filter((entry) => entry.isPublic === isPublic);
  /** @param {File[]} gone */
  const remove = (gone) => setAll((old) => old.filter(({ file }) => !gone.includes(file)));
  /** @param {File} file */
  async function upload(file) {
    setAll((old) => [...old, { file, isPublic }]);
    const result = await uploadTicketFile(ticketId, file).catch(toApiError);
    if (!(result instanceof ApiError))
      return setAll((old) => old.map((entry) => (entry.file === file ? { ...entry, id: result.id } : entry)));
    remove([file]);
    toast(problemText(file.name, result), "bad");
  }
  /** @param {File[]} added */
  function add(added) {
    if (files.length + added.length > FILES_MAX) toast(desk("tooManyFiles", { count: FILES_MAX }), "bad");
    added.slice(0, FILES_MAX - files.length).forEach(upload);
  }
  return { files, add, remove };
}

/** A text area that completes `@` to a staff user. @param {{draftKey: string, name: string, hint: string, mentions: boolean, onSend: () => void}} props */
function Editor({ draftKey, name, hint, mentions, onSend }) {
  const [trigger, setTrigger] = useState(
    /** @type {import("../desk/completion.js").Trigger | undefined} */ (undefined),
  );
  const [highlighted, setHighlighted] = useState(0);
  const [field, listId] = [useRef(/** @type {HTMLTextAreaElement | null} */ (null)), useId()];
  const suggestions = (trigger ? (catalog.value?.staff ?? []) : [])
    .filter(({ user, displayName }) =>
      `${user}\n${displayName}`.toLowerCase().includes(trigger?.query.toLowerCase() ?? ""),
    )
    .slice(0, SUGGESTIONS_MAX)
    .map(({ user, displayName }) => ({ title: displayName || user, detail: `@${user}`, text: `@${user} ` }));
  const active = Math.min(highlighted, suggestions.length - 1);
  function onInput() {
    const { value, selectionStart } = /** @type {HTMLTextAreaElement} */ (field.current);
    const found = triggerAt(value, selectionStart);
    writeDraft(draftKey, value);
    setTrigger(mentions && found?.sign === "@" ? found : undefined);
    setHighlighted(0);
  }
  /** @param {{text: string}} suggestion */
  function choose({ text }) {
    if (trigger) field.current?.setRangeText(text, trigger.start, trigger.end, "end");
    onInput();
  }
  /** @param {KeyboardEvent} event */
  function onKeyDown(event) {
    if (event.isComposing) return;
    const [chosen, step] = [suggestions[active], { ArrowDown: 1, ArrowUp: suggestions.length - 1 }[event.key]];
    if (chosen && step !== undefined) setHighlighted((active + step) % suggestions.length);
    else if (chosen && isSendKey(event)) choose(chosen);
    else if (isSendKey(event) && (event.ctrlKey || event.metaKey)) onSend();
    else return void (/^(Arrow|Home|End|Escape)/.test(event.key) && setTrigger(undefined));
    event.preventDefault();
  }
  return html`${trigger && html`<${Suggestions} id=${listId} label=${desk("colleagues")} suggestions=${suggestions} active=${active} onChoose=${choose} />`}
    <textarea ref=${field} class="composer-text" dir="auto" aria-label=${name} placeholder=${hint} value=${readDraft(draftKey).text} aria-autocomplete="list"
      aria-controls=${active >= 0 ? listId : undefined} aria-activedescendant=${active >= 0 ? `${listId}-${active}` : undefined}
      onInput=${onInput} onKeyDown=${onKeyDown} onClick=${() => setTrigger(undefined)} onBlur=${() => setTrigger(undefined)} />`;
}

/** @param {{ticket: tickets.Ticket, editor: import("./editor.js").Editor}} props */
export function Composer({ ticket, editor }) {
  const { ticketId, problem } = ticket;
  const keyOf = (/** @type {boolean} */ isReply) => `${me().name}/${ticketId}/${isReply ? "reply" : "comment"}`;
  const canReply = problem ? isActive(ticket) : !ticket.internal;
  const [wantsReply, setWantsReply] = useState(!problem && !readDraft(keyOf(false)).text);
  const isPublic = canReply && wantsReply;
  const [action, key, { files, add, remove }] = [useAction(), keyOf(isPublic), useFiles(ticketId, isPublic)];
  const root = useRef(/** @type {HTMLElement | null} */ (null));
  const focus = () => root.current?.querySelector("textarea")?.focus();
  if (isClosed(ticket) && !readDraft(key).text)
    return html`<p class="observed-ended muted sm">${icon("lock", "s")}${t("closedReadOnly")}</p>`;

  /** Sends the draft with the unsaved properties. @param {tickets.TicketStatus} [status] */
  const send = (status) =>
    action.run(async () => {
      const { text, requestId } = readDraft(key);
      const attachmentIds = files.flatMap(({ id }) => id ?? []);
      const comment =
        text.trim() || files.length > 0 ? { text: text.trim(), public: isPublic, attachmentIds } : undefined;
      focus();
      if (attachmentIds.length < files.length) throw new ApiError({ message: desk("stillUploading") });
      if (!comment && !status) return;
      // The revision already keeps an update with changes from being applied twice.
      const isOnlyText = !status && editor.draft.changes.length === 0 && files.length === 0;
      if (!(await editor.save({ requestId: isOnlyText ? requestId : newId(), comment, status }))) return;
      removeSent(key, text);
      remove(files.map(({ file }) => file));
    });
  const resolvesOnly = problem && isPublic;
  const [replyName, hasDraft] = [
    t(problem ? "resolution" : "publicReply"),
    !!readDraft(key).text.trim() || files.length > 0,
  ];
  /** @param {boolean} isReply @param {import("../lib/preact.js").Children} name */
  const modeButton = (isReply, name) =>
    html`<button type="button" aria-pressed=${isReply === isPublic} onClick=${() => {
      setWantsReply(isReply);
      focus();
    }}>${name}</button>`;
  /** @param {tickets.TicketStatus} status @param {string} name */
  const statusButton = (status, name) =>
    html`<button type="button" class="btn" onClick=${() => send(status)}>${name}</button>`;
  return html`<div ref=${root} class="ticket-composer ${isPublic ? "" : "internal"}">
    <div class="row">
      <div class="segments">${canReply && modeButton(true, replyName)}${modeButton(false, html`${icon("lock", "xs")}${t("internalComment")}`)}</div>
      <span class="clip sm ${isPublic ? "muted" : "toned warn"}">${t(resolvesOnly ? "resolutionHint" : isPublic ? "replyHint" : "commentHint")}</span>
    </div>
    <${Editor} draftKey=${key} name=${isPublic ? replyName : t("internalComment")} hint=${t(isPublic ? "replyPlaceholder" : "commentPlaceholder")}
      mentions=${!isPublic} onSend=${() => resolvesOnly || send()} />
    ${
      files.length > 0 &&
      html`<ul class="files" aria-label=${desk("attachedFiles")}>${files.map(
        ({ file, id }) => html`<li key=${file} class="row sm">
          <span class="clip medium">${plain(file.name)}</span> <span class="muted num">${id ? fileSize(file.size) : t("uploading")}</span>
          <button type="button" class="btn small square ghost" aria-label=${desk("removeFile", { name: file.name })}
            onClick=${() => {
              remove([file]);
              focus();
            }}>${icon("x")}</button>
        </li>`,
      )}</ul>`
    }
    <${ErrorBanner} error=${action.error} />
    <div class="row">
      ${!problem && html`<${AttachButton} onFiles=${add} />`}<span class="grow" />
      ${isPublic && !problem && ticket.status !== "TICKET_STATUS_PENDING" && hasDraft && statusButton("TICKET_STATUS_PENDING", t("sendAndWait"))}
      ${isActive(ticket) && statusButton("TICKET_STATUS_RESOLVED", t(hasDraft ? "sendAndResolve" : "resolve"))}
      ${
        !resolvesOnly &&
        html`<button type="button" class="btn primary" aria-busy=${action.busy} onClick=${() => send()}>
          ${t(isPublic ? "sendReply" : "addComment")}${icon("send-horizontal")}
        </button>`
      }
    </div>
  </div>`;
}
