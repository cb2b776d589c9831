// The parts of the widget that load after its first view, and so do not count against that view's size limit.
//
// Invariant: no file outside this folder imports one of its files statically, except the resume and contact pages
// and `history/` and `call/`.

import "./alerts.js";
import "./back.js";
import "./page.js";

export { Call } from "./call.js";
export { Ended, ConfirmEnd, endText } from "./ending.js";
export { Help } from "./help.js";
export { History, hasOtherNews, historyParts, unreadTickets } from "./history.js";
export { Notices } from "./notices.js";
export { Offers } from "./offers/offers.js";
export { NewReplies } from "./place.js";
export { Refresh } from "./refresh.js";
export { SentFile } from "./files/sent-file.js";
export { AttachButton, Tray } from "./files/tray.js";
export { takeFiles } from "./files/uploads.js";

/**
 * Loads what the widget imports on first use, because the site that served the page may be gone by then. A part that
 * fails to load is reported where it is used.
 */
export function loadOptionalParts() {
  void Promise.allSettled([
    import("../../components/text/rich-text.js"),
    import("../../lib/api/indicators.js"),
    import("../../survey/form.js"),
    import("../call/index.js"),
    import("../help/index.js"),
    import("../history/index.js"),
    import("../pre-chat/fields.js"),
    import("./bot.js"),
  ]);
}
