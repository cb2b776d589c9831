// Shows a mail's HTML, which the cluster has sanitized, in a sandboxed frame.
//
// Invariant: the HTML is parsed only by the frame's own page, whose sandbox and Content-Security-Policy let it run no
// script and load no remote image until the reader asks. The console's page never has to allow inline styles.

import { listenToKeys } from "../../app/shortcuts.js";
import { isImage } from "../../lib/api/attachments.js";
import { SANDBOX, mailFrameUrl } from "../../lib/mail-frames.js";
import { html, useEffect, useRef, useState } from "../../lib/preact.js";
import { fetchSignedUrl } from "../../lib/api/ticket-files.js";
import { t } from "../messages.js";

/** @typedef {{hasHistory: boolean, hasRemoteImages: boolean}} Contents */

/** A height in viewport units would otherwise grow with the frame forever. */
const HEIGHT_MAX_PX = 50_000;

/** @param {HTMLImageElement} image @param {string} url @param {AbortSignal} signal */
async function showInline(image, url, signal) {
  const content = await fetchSignedUrl(async () => url, signal).catch(() => undefined);
  if (!content || signal.aborted || !isImage({ contentType: content.type })) return;
  const source = URL.createObjectURL(content);
  signal.addEventListener("abort", () => URL.revokeObjectURL(source));
  image.src = source;
}

/** Returns where to fetch the image that a `cid:` address names. @param {tickets.GetTicketMailResponse} mail @param {string} source */
export function inlineImageUrl({ imageUrls }, source) {
  const [, url] =
    Object.entries(imageUrls).find(([id]) => [id, encodeURIComponent(id)].includes(source.slice(4))) ?? [];
  return /^cid:/i.test(source) ? url : undefined;
}

/**
 * @param {HTMLElement} root An element of the frame. @param {tickets.GetTicketMailResponse} mail
 * @param {boolean} showsRemoteImages @param {AbortSignal} signal @returns {Contents}
 */
function fill(root, mail, showsRemoteImages, signal) {
  // A template's content loads nothing.
  const template = root.ownerDocument.createElement("template");
  template.innerHTML = mail.html;
  const { content } = template;
  for (const link of content.querySelectorAll("a")) {
    if (!/^(https?|mailto|tel):/i.test(link.getAttribute("href") ?? "")) link.removeAttribute("href");
    // The text of a link can name another address than it leads to.
    Object.assign(link, { target: "_blank", rel: "noopener noreferrer", title: link.getAttribute("href") ?? "" });
  }
  let hasRemoteImages = false;
  for (const image of content.querySelectorAll("img")) {
    const source = image.getAttribute("src") ?? "";
    const isRemote = /^https?:/i.test(source);
    hasRemoteImages ||= isRemote;
    if (!(isRemote ? showsRemoteImages : source.startsWith("data:"))) image.removeAttribute("src");
    const url = inlineImageUrl(mail, source);
    if (url) void showInline(image, url, signal);
  }
  root.replaceChildren(content);
  // A mail that has nothing but history, such as a forwarded one, shows it at once.
  // biome-ignore lint/performance/useDomNodeTextContent: Only the text that is shown counts.
  const isAllHistory = !root.innerText.trim() && !root.querySelector("img:not(.quoted *)");
  if (isAllHistory) for (const quoted of root.querySelectorAll(".quoted")) quoted.classList.remove("quoted");
  return { hasHistory: !!root.querySelector(".quoted"), hasRemoteImages };
}

/**
 * Give it a new `key` when `showsRemoteImages` changes. `onShown` is not called if the frame's page cannot be loaded.
 * @param {{mail: tickets.GetTicketMailResponse, showsRemoteImages: boolean, showsHistory: boolean, onShown: (contents: Contents) => void}} props
 */
export function MailFrame({ mail, showsRemoteImages, showsHistory, onShown }) {
  const frame = useRef(/** @type {HTMLIFrameElement | null} */ (null));
  const [root, setRoot] = useState(/** @type {HTMLElement | null | undefined} */ (undefined));
  function fit() {
    if (root && frame.current) frame.current.style.blockSize = `${Math.min(root.offsetHeight, HEIGHT_MAX_PX)}px`;
  }
  useEffect(() => {
    if (!root) return undefined;
    const controller = new AbortController();
    const observer = new ResizeObserver(() => requestAnimationFrame(fit));
    onShown(fill(root, mail, showsRemoteImages, controller.signal));
    observer.observe(root);
    return () => {
      observer.disconnect();
      controller.abort();
    };
  }, [root, mail]);
  useEffect(() => void (root && listenToKeys(root.ownerDocument)), [root]);
  useEffect(() => {
    root?.parentElement?.classList.toggle("with-history", showsHistory);
    fit();
  }, [root, mail, showsHistory]);
  return html`<iframe ref=${frame} class="mail-frame" title=${t("mailBody")} sandbox=${SANDBOX} tabindex=${root ? 0 : -1}
    src=${mailFrameUrl(showsRemoteImages)}
    onLoad=${() => setRoot(frame.current?.contentDocument?.querySelector("main"))} />`;
}
