// This browser's subscription to push messages, and the language of the user's notifications.
//
// A browser has one subscription. It belongs to the user who last turned it on, and ends when they sign out.

import { connection, newId } from "../lib/api/connection.js";
import { language } from "../lib/i18n.js";
import { load, save, storedSignal } from "../lib/storage.js";
import { navigate } from "./router.js";
import { beforeSignOut, me } from "./session.js";

/** @typedef {{createPolicy(name: string, rules: object): {createScriptURL(url: string): string}}} TrustedTypes */

const WORKER_URL = "/service-worker.js";
const NONE = { user: "", deviceId: "", endpoint: "" };
/** In the order of the tests, because a browser also names those that it imitates. */
const BROWSERS = Object.entries({ Edg: "Edge", Firefox: "Firefox", Chrome: "Chrome", Safari: "Safari" });
const SYSTEMS = ["Android", "iPhone", "iPad", "Windows", "Mac", "Linux"];

const subscribed = storedSignal("push", NONE);

/** Safari on a phone can receive push messages only once the console is on the home screen. */
export const supportsPush = () => "serviceWorker" in navigator && "PushManager" in window && "Notification" in window;

/** Returns the ID under which this browser is one of the user's devices, or an empty string. */
export const ownDeviceId = () => (subscribed.value.user === me().name ? subscribed.value.deviceId : "");

function registerWorker() {
  const { trustedTypes } = /** @type {{trustedTypes?: TrustedTypes}} */ (globalThis);
  const policy = trustedTypes?.createPolicy("service-worker", { createScriptURL: () => WORKER_URL });
  return navigator.serviceWorker.register(policy?.createScriptURL(WORKER_URL) ?? WORKER_URL);
}

function deviceName() {
  const browser = BROWSERS.find(([token]) => navigator.userAgent.includes(token))?.[1];
  const system = SYSTEMS.find((token) => navigator.userAgent.includes(token));
  return [browser, system].filter(Boolean).join(", ") || location.host;
}

async function currentSubscription() {
  const registration = await navigator.serviceWorker.getRegistration();
  return registration?.pushManager.getSubscription();
}

/** @param {string} deviceId */
function deleteDevice(deviceId) {
  return connection.call(
    "NotificationService/RemovePushDevice",
    { requestId: newId(), deviceId },
    { patienceMs: 3_000 },
  );
}

/** Makes this browser one of the user's devices. The user must have allowed notifications. @param {string} pushKey */
export async function subscribe(pushKey) {
  await registerWorker();
  const { pushManager } = await navigator.serviceWorker.ready;
  // An earlier subscription can be another user's, or for another key.
  await (await pushManager.getSubscription())?.unsubscribe();
  if (ownDeviceId()) await deleteDevice(ownDeviceId());
  const subscription = await pushManager.subscribe({ userVisibleOnly: true, applicationServerKey: pushKey });
  const { endpoint } = subscription;
  const { p256dh, auth } = subscription.toJSON().keys ?? {};
  const request = { requestId: newId(), name: deviceName(), endpoint, p256dh, auth };
  const { deviceId } = await connection.call("NotificationService/AddPushDevice", request);
  subscribed.value = { user: me().name, deviceId, endpoint };
}

/** Removes one of the user's devices. @param {string} deviceId */
export async function removeDevice(deviceId) {
  if (deviceId === ownDeviceId()) {
    subscribed.value = NONE;
    await (await currentSubscription())?.unsubscribe();
  }
  await deleteDevice(deviceId);
}

/** Subscribes again if the browser has ended or replaced the subscription. */
async function renew() {
  if (!ownDeviceId() || Notification.permission !== "granted") return;
  if ((await currentSubscription())?.endpoint === subscribed.value.endpoint) return;
  const { pushKey } = await connection.call("NotificationService/GetNotificationSettings", {});
  await subscribe(pushKey);
}

/** Stores the console's language for mails and push messages, if this browser has not done so. @param {string} tag */
async function shareLanguage(tag) {
  const key = `notificationLanguage.${me().name}`;
  if (load(key, "en") === tag) return;
  await connection.call("NotificationService/UpdateNotificationSettings", { requestId: newId(), language: tag });
  save(key, tag);
}

/** Starts the work of a signed-in page. What fails is tried again when the console next starts. */
export function startPush() {
  language.subscribe((tag) => void shareLanguage(tag).catch(() => {}));
  if (!supportsPush()) return;
  beforeSignOut.add(async () => ownDeviceId() && removeDevice(ownDeviceId()));
  navigator.serviceWorker.addEventListener("message", ({ data }) => navigate(data.path));
  registerWorker()
    .then(renew)
    .catch(() => {});
}
