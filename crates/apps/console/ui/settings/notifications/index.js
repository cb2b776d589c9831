// How the user is reached outside the console: their choices for email and push messages, and their devices.

import { ownDeviceId, removeDevice, subscribe, supportsPush } from "../../app/push.js";
import { AddressWarning } from "../../cluster/address-warning.js";
import { icon } from "../../components/icon.js";
import { badge } from "../../components/list.js";
import { Page, Panel } from "../../components/page.js";
import { ErrorBanner, whenLoaded } from "../../components/states.js";
import { plain } from "../../components/text/text.js";
import { toast, toastError } from "../../components/toast.js";
import { ApiError } from "../../lib/api/connect.js";
import { connection, newId } from "../../lib/api/connection.js";
import { dateTime } from "../../lib/format.js";
import { useAction, useQuery } from "../../lib/hooks.js";
import { html, useState } from "../../lib/preact.js";
import { t } from "./messages.js";

/** @typedef {tickets.GetNotificationSettingsResponse} Settings */

const MEDIA = /** @type {const} */ (["email", "push"]);

/** Each change is saved at once. @param {{initial: tickets.NotificationChoice[]}} props */
function Choices({ initial }) {
  const [choices, setChoices] = useState(initial);
  /** @param {tickets.NotificationChoice} choice */
  const show = (choice) => setChoices((all) => all.map((other) => (other.topic === choice.topic ? choice : other)));
  /** @param {tickets.NotificationChoice} choice @param {"email" | "push"} medium */
  async function toggle(choice, medium) {
    const changed = { ...choice, [medium]: !choice[medium] };
    show(changed);
    try {
      const request = { requestId: newId(), choices: [changed] };
      await connection.call("NotificationService/UpdateNotificationSettings", request);
      toast(t("saved"));
    } catch (error) {
      show(choice);
      toastError(/** @type {ApiError} */ (error));
    }
  }
  /** @param {tickets.NotificationChoice} choice */
  function row(choice) {
    const topic = choice.topic === "NOTIFICATION_TOPIC_UNSPECIFIED" ? "" : t(choice.topic);
    return html`<tr key=${choice.topic}>
      <th scope="row">${topic}</th>
      ${MEDIA.map(
        (medium) => html`<td><label class="checkbox"><input type="checkbox" aria-label="${topic}: ${t(medium)}"
          checked=${choice[medium]} onChange=${() => toggle(choice, medium)} /></label></td>`,
      )}
    </tr>`;
  }
  return html`<table class="table full notification-choices">
    <thead><tr><th scope="col">${t("when")}</th>${MEDIA.map((medium) => html`<th scope="col">${t(medium)}</th>`)}</tr></thead>
    <tbody>${choices.map(row)}</tbody>
  </table>`;
}

/** Says where mail goes, or why none can be sent. @param {{settings: Settings}} props */
function MailState({ settings: { email, senderEmail } }) {
  const isOwnMailbox = email.toLowerCase() === senderEmail.toLowerCase();
  const problem = !email ? t("noAddress") : !senderEmail ? t("noMailbox") : isOwnMailbox && t("ownMailbox", { email });
  return problem
    ? html`<div class="banner warn full">${icon("triangle-alert")}<p class="wrap">${problem}</p></div>`
    : html`<p class="muted full wrap">${t("mailGoesTo", { email })}</p><${AddressWarning} isSent />`;
}

/** @param {string} pushKey */
async function turnOn(pushKey) {
  if ((await Notification.requestPermission()) !== "granted") throw new ApiError({ message: t("blocked") });
  try {
    await subscribe(pushKey);
  } catch (error) {
    // A private window has no push service, and some networks block it.
    throw error instanceof ApiError ? error : new ApiError({ message: t("noPushService") });
  }
}

/** @param {string} deviceId */
async function sendTest(deviceId) {
  const { problem } = await connection.call("NotificationService/TestPushDevice", { deviceId });
  if (problem) throw new ApiError({ message: t("testFailed", { problem }) });
  toast(t("testSent"));
}

/** @param {{settings: Settings, onChange: () => void}} props */
function Devices({ settings: { devices, pushKey }, onChange }) {
  const action = useAction();
  /** @param {() => Promise<unknown>} step */
  const run = (step) => () => action.run(step).then(onChange);
  const isOn = devices.some(({ deviceId }) => deviceId === ownDeviceId());
  /** @param {tickets.PushDevice} device */
  const row = ({ deviceId, name, addedWallMs }) => html`<li key=${deviceId} class="row">
    <div class="grow">
      <p class="row"><span class="clip medium">${plain(name)}</span>${deviceId === ownDeviceId() && badge(t("thisDevice"), "ok")}</p>
      <p class="muted sm">${t("added", { time: dateTime(addedWallMs) })}</p>
    </div>
    <button type="button" class="btn small" onClick=${run(() => sendTest(deviceId))}>${t("sendTest")}</button>
    <button type="button" class="btn small" onClick=${run(() => removeDevice(deviceId))}>${t("remove")}</button>
  </li>`;
  return html`<div class="full push-devices">
    ${devices.length > 0 && html`<ul aria-label=${t("devices")}>${devices.map(row)}</ul>`}
    ${!supportsPush() && html`<p class="muted">${t(isSecureContext ? "unsupported" : "needsHttps")}</p>`}
    ${
      supportsPush() &&
      !isOn &&
      html`<div><button type="button" class="btn primary" aria-busy=${action.busy} onClick=${run(() => turnOn(pushKey))}>
        ${icon("bell")}${t("turnOn")}
      </button></div>`
    }
    <${ErrorBanner} error=${action.error} />
  </div>`;
}

export function NotificationSettings() {
  const query = useQuery(
    (signal) => connection.call("NotificationService/GetNotificationSettings", {}, { signal }),
    [],
  );
  return html`<${Page} title=${t("title")} text=${t("intro")}>
    ${whenLoaded(
      query,
      (settings) => html`<${Panel} title=${t("choices")} text=${t("choicesText")}>
          <${Choices} initial=${settings.choices} /><${MailState} settings=${settings} />
        <//>
        <${Panel} title=${t("devices")} text=${t("devicesText")}><${Devices} settings=${settings} onChange=${query.reload} /><//>`,
    )}
    <${Panel} title=${t("install")}><p class="soft full">${t("installText")}</p><//>
  <//>`;
}
