// Sounds, desktop notifications and toasts that draw the agent's attention.

import { preferences } from "../app/preferences.js";
import { navigate, route } from "../app/router.js";
import { toast } from "../components/toast.js";
import { stripBidiControls } from "../lib/i18n.js";
import { statusLabel } from "./catalog.js";
import { t } from "./messages.js";
import { customerName, excerpt, gist, removalText, stageOf } from "./work.js";

/** @typedef {import("./work.js").Work} Work */

/** The pitches of each sound, in hertz. */
const SOUNDS = { offer: [659, 784, 1047], message: [880] };
const NOTE_SECONDS = 0.14;

/** @type {AudioContext | undefined} */
let audio;
let quietUntilMs = 0;

/** @param {keyof typeof SOUNDS} sound */
function play(sound) {
  // Browsers allow sound only after the user has interacted with the page.
  if (!preferences.sound.peek() || !navigator.userActivation?.hasBeenActive) return;
  if (sound === "message" && Date.now() < quietUntilMs) return;
  quietUntilMs = Date.now() + 1_000;
  audio ??= new AudioContext();
  const context = audio;
  void context.resume();
  SOUNDS[sound].forEach((frequency, at) => {
    const [tone, volume] = [new OscillatorNode(context, { frequency }), new GainNode(context)];
    const start = context.currentTime + at * NOTE_SECONDS;
    volume.gain.setValueAtTime(0.12, start).exponentialRampToValueAtTime(0.001, start + 3 * NOTE_SECONDS);
    tone.connect(volume).connect(context.destination);
    tone.start(start);
    tone.stop(start + 3 * NOTE_SECONDS);
  });
}

/**
 * Shows a desktop notification if the agent is in another window.
 * @param {string} title @param {string} body @param {string} path
 */
function notify(title, body, path) {
  if (document.hasFocus() || !("Notification" in window) || Notification.permission !== "granted") return;
  try {
    // The tag makes the notifications of two tabs replace each other.
    const notification = new Notification(stripBidiControls(title), {
      body: stripBidiControls(excerpt(body, 200)),
      tag: path,
    });
    notification.onclick = () => {
      focus();
      navigate(path);
      notification.close();
    };
  } catch {
    // Mobile browsers allow notifications only from a service worker.
  }
}

/** Asks for permission to show desktop notifications. Call it in response to a click or a key. */
export function askForNotifications() {
  if ("Notification" in window && Notification.permission === "default") void Notification.requestPermission();
}

/** Returns the ID of the conversation that is open on the desk. */
export function openId() {
  const [screen, id] = route.value.segments;
  return screen === "desk" ? id : undefined;
}

/** @param {Work} work */
const nameOf = (work) => excerpt(customerName(work.summary));

/** @param {api.Offer} offer */
export function alertOffer({ conversation }) {
  const title = t("offerFrom", { name: excerpt(customerName(conversation)) });
  play("offer");
  notify(title, conversation?.queue ?? "", "/desk");
  if (route.value.segments[0] !== "desk") toast(title, "accent");
}

/** @param {Work} work @param {api.TranscriptItem} item */
export function alertMessage(work, item) {
  if (openId() !== work.id || !document.hasFocus()) play("message");
  notify(nameOf(work), gist(item.message), `/desk/${work.id}`);
}

/** @param {desk.InboxItem} item */
export function alertInbox({ kind, fromDisplayName, fromUser, text, conversationId }) {
  const title = t(kind === "INBOX_KIND_MENTION" ? "mentionedBy" : "consultedBy", {
    name: excerpt(fromDisplayName || fromUser),
  });
  play("message");
  notify(title, text, `/desk/${conversationId}`);
  toast(title, "accent");
}

/** @param {Work} work */
export function alertWarning(work) {
  if (work.warning !== "WARNING_FIRST_REPLY") return;
  play("offer");
  notify(nameOf(work), t(work.warning), `/desk/${work.id}`);
  if (openId() !== work.id) toast(t("about", { name: nameOf(work), text: t(work.warning) }), "bad");
}

/** @param {Work} work The conversation before its removal. @param {string} removal */
export function alertRemoval(work, removal) {
  if (openId() !== work.id && stageOf(work) !== "wrapUp")
    toast(t("about", { name: nameOf(work), text: removalText(work.id, removal) }), "accent");
}

/** @param {api.AgentSummary} before @param {api.AgentSummary} after */
export function alertStatus(before, after) {
  const isChanged = statusLabel(before.status) !== statusLabel(after.status);
  const text =
    after.notRespondingChannels.length > before.notRespondingChannels.length
      ? t("notRespondingText")
      : after.statusSetBy &&
        isChanged &&
        t("statusSetBy", { name: after.statusSetBy, status: statusLabel(after.status) });
  if (!text) return;
  notify(t("desk"), text, "/desk");
  if (route.value.segments[0] !== "desk") toast(text, "accent");
}
