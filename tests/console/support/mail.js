// Steps for writing a mail, and for reading what its recipient gets.

import { createTeam, expect, test as base } from "./fixtures.js";
import { connectChannels } from "./simulator.js";

/** A blue PNG image of 48 by 16 pixels, in Base64. */
export const PICTURE =
  "iVBORw0KGgoAAAANSUhEUgAAADAAAAAQCAIAAADfzGvmAAAAJElEQVR42mMwSLgwqBDDqINGHTTqoFEHjTpo1EGjDhp1EH0RAEFgID1JIhU5AAAAAElFTkSuQmCC";

/** Its team has a mailbox and a messenger. `mailbox(address, name)` is a customer's. */
export const test = base.extend({
  team: async ({ cluster }, use) => {
    const team = await createTeam(cluster, { queueOptions: "" });
    const channels = await connectChannels(cluster, team);
    await use({ ...team, ...channels, mailbox: (address, name) => channels.phone(channels.mail, address, name) });
  },
});

/** Pastes or drops data, which maps media types to texts. `picture` is the name of a file beside them. */
export async function transfer(field, type, data, picture) {
  await field.focus();
  const dispatch = (element, [type, data, picture, base64]) => {
    const transferred = new DataTransfer();
    for (const [mediaType, text] of Object.entries(data)) transferred.setData(mediaType, text);
    const bytes = Uint8Array.from(atob(base64), (byte) => byte.charCodeAt(0));
    if (picture) transferred.items.add(new File([bytes], picture, { type: "image/png" }));
    const { left, top } = element.getBoundingClientRect();
    const options = { bubbles: true, cancelable: true, clientX: left + 20, clientY: top + 16 };
    const event =
      type === "paste"
        ? new ClipboardEvent(type, { ...options, clipboardData: transferred })
        : new DragEvent(type, { ...options, dataTransfer: transferred });
    element.dispatchEvent(event);
  };
  await field.evaluate(dispatch, [type, data, picture, PICTURE]);
}

/** Waits for the mail that has `text`, and returns it. */
export async function receivedMail(mailbox, text) {
  await mailbox.expectToReceive(text);
  const found = (await mailbox.mails()).filter((mail) => mail.text.includes(text));
  expect(found).toHaveLength(1);
  return found[0];
}
