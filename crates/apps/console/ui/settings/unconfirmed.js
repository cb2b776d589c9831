// The warning that a removal of access has not reached every node.

import { toast } from "../components/toast.js";
import { t } from "./messages.js";

/** @param {{unconfirmedNodes: string[]}} response */
export function warnOfUnconfirmed({ unconfirmedNodes }) {
  if (unconfirmedNodes.length > 0) toast(t("unconfirmedNodes", { nodes: unconfirmedNodes.join(", ") }), "bad");
}
