// The procedures from which a new one can start. Their texts are in the console's language.

import { language } from "../../lib/i18n.js";
import { BLANK_FIELD } from "./fields.js";
import { t } from "./messages.js";

/** @typedef {{id: string, icon: import("../../components/icon.js").IconName, procedure: bots.Procedure}} Template */

const ORDER_URL = "https://api.example.com/customers/{customer.id}/orders/{order_number}";

/** @type {bots.Procedure} */
export const BLANK_PROCEDURE = {
  name: "",
  titles: {},
  description: "",
  enabled: true,
  accounts: [],
  examples: [],
  fields: [],
  method: "HTTP_METHOD_GET",
  url: "",
  body: "",
  secretName: "",
  allowPrivateHost: false,
  replies: {},
  changes: false,
  allowUnverified: false,
  runBy: "STAFF_GROUP_AGENTS",
  vouchedBy: "STAFF_GROUP_UNSPECIFIED",
  dailyLimit: 0,
};

/** @param {string} text */
const inOwnLanguage = (text) => ({ [language.value]: text });

/** @param {"order_number" | "new_address"} name @param {bots.FieldFormat} format @returns {bots.BotField} */
function templateField(name, format) {
  return { ...BLANK_FIELD, name, format, label: t(`label-${name}`), questions: inOwnLanguage(t(`ask-${name}`)) };
}

/** @param {"track" | "address" | "cancel"} id @param {Template["icon"]} icon @param {Partial<bots.Procedure>} request @returns {Template} */
function template(id, icon, request) {
  const texts = {
    titles: inOwnLanguage(t(`${id}Title`)),
    description: t(`${id}Description`),
    examples: t(`${id}Examples`).split("\n"),
    replies: inOwnLanguage(t(`${id}Reply`)),
  };
  return { id, icon, procedure: { ...BLANK_PROCEDURE, ...texts, ...request } };
}

export function templates() {
  const order = templateField("order_number", "FIELD_FORMAT_REFERENCE");
  return [
    template("track", "package", { fields: [order], url: `${ORDER_URL}/tracking` }),
    template("address", "map-pin", {
      fields: [order, templateField("new_address", "FIELD_FORMAT_TEXT")],
      method: "HTTP_METHOD_PUT",
      url: `${ORDER_URL}/address`,
      body: '{"address": "{new_address}"}',
    }),
    template("cancel", "circle-x", { fields: [order], method: "HTTP_METHOD_POST", url: `${ORDER_URL}/cancel` }),
  ];
}
