// The real widget in a frame, with the settings as they are in the form.

import { liveOrigin } from "../../app/live-origin.js";
import { preferences } from "../../app/preferences.js";
import { useQuery } from "../../lib/hooks.js";
import { html, useEffect, useRef } from "../../lib/preact.js";
import { t } from "./messages.js";

/** @param {{appearance: Input<widget.WidgetAppearance>, language: string}} props */
export function WidgetPreview({ appearance, language }) {
  const frame = useRef(/** @type {HTMLIFrameElement | null} */ (null));
  const origin = useQuery(liveOrigin, []).data;
  const message = { type: "preview", appearance, language, theme: preferences.theme.value };
  useEffect(() => {
    const send = () => origin && frame.current?.contentWindow?.postMessage(message, origin);
    /** The frame asks once it has loaded. @param {MessageEvent} event */
    const answer = ({ source }) => source === frame.current?.contentWindow && send();
    send();
    addEventListener("message", answer);
    return () => removeEventListener("message", answer);
  }, [origin, JSON.stringify(message)]);
  return html`<div class="widget-preview">${origin && html`<iframe ref=${frame} src="${origin}/widget/preview" title=${t("preview")} />`}</div>`;
}
