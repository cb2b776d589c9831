// Tells staff which page the visitor is on during a live chat.

import { computed, effect } from "../../lib/preact.js";
import { options } from "../host.js";
import { session } from "../session.js";

/** Each report is a write. After this many in a chat, they are rare, whatever the page does with its address. */
const PROMPT_REPORTS_MAX = 100;
const PROMPT_PAUSE_MS = 3_000;
const LATER_PAUSE_MS = 60_000;

let timer = 0;
let isSending = false;

/** Reports this tab's page, unless it is hidden or the tabs' last report has named it. */
async function report() {
  const current = session.peek();
  const { pageUrl } = options.peek();
  if (!current || !pageUrl || document.hidden || isSending || !isLive.peek()) return;
  const { url, count, atMs } = current.conversation.shared.peek().page;
  if (url === pageUrl) return;
  const pauseMs = count < PROMPT_REPORTS_MAX ? PROMPT_PAUSE_MS : LATER_PAUSE_MS;
  clearTimeout(timer);
  if (Math.abs(Date.now() - atMs) < pauseMs) {
    timer = setTimeout(report, atMs + pauseMs - Date.now());
    return;
  }
  isSending = true;
  try {
    await current.describe();
  } catch (error) {
    console.warn(error);
    return;
  } finally {
    isSending = false;
  }
  // The visitor may have moved on in the meantime.
  void report();
}

const isLive = computed(() => {
  const { summary, hasEnded, shared } = session.value?.conversation ?? {};
  return !!summary?.value && !summary.value.asynchronous && !hasEnded?.value && !!shared?.value.isDescribed;
});

effect(() => void (isLive.value && options.value.pageUrl && queueMicrotask(report)));
document.addEventListener("visibilitychange", report);
