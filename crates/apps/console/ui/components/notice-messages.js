// The texts of a notice to customers.

import { translator } from "../lib/i18n.js";

export const t = translator({
  alternatives: {
    en: "You can reach us by {channels}.",
    de: "Sie erreichen uns per {channels}.",
    "zh-Hans": "您可以通过{channels}联系我们。",
    "zh-Hant": "您可以透過{channels}與我們聯絡。",
  },
  channelBack: {
    en: "{channel} is available again",
    de: "{channel} ist wieder verfügbar",
    "zh-Hans": "{channel} 已恢复",
    "zh-Hant": "{channel} 已恢復",
  },
  channelDown: {
    en: "{channel} is currently unavailable",
    de: "{channel} ist derzeit nicht verfügbar",
    "zh-Hans": "{channel} 暂时无法使用",
    "zh-Hant": "{channel} 暫時無法使用",
  },
  fault: {
    en: "We have a technical problem",
    de: "Wir haben eine technische Störung",
    "zh-Hans": "我们遇到了技术故障",
    "zh-Hant": "我們遇到技術問題",
  },
  hotline: {
    en: "Hotline: {number}",
    de: "Hotline: {number}",
    "zh-Hans": "客服热线：{number}",
    "zh-Hant": "客服專線：{number}",
  },
  notice: { en: "Service notice", de: "Aktueller Hinweis", "zh-Hans": "服务公告", "zh-Hant": "服務公告" },
  peak: {
    en: "We are busier than usual",
    de: "Wir erhalten gerade sehr viele Anfragen",
    "zh-Hans": "当前咨询量较大",
    "zh-Hant": "目前詢問人數較多",
  },
  peakText: {
    en: "Replies may take longer. Thank you for your patience.",
    de: "Antworten können länger dauern. Vielen Dank für Ihre Geduld.",
    "zh-Hans": "回复可能有所延迟，感谢您的耐心等待。",
    "zh-Hant": "回覆可能稍有延遲，感謝您的耐心等候。",
  },
  recovery: {
    en: "Expected back to normal by {time}",
    de: "Voraussichtliches Ende: {time}",
    "zh-Hans": "预计 {time} 前恢复正常",
    "zh-Hant": "預計 {time} 前恢復正常",
  },
  resolved: { en: "Resolved", de: "Behoben", "zh-Hans": "已恢复", "zh-Hant": "已恢復" },
  returnLater: {
    en: "If it is not urgent, please come back later.",
    de: "Wenn es nicht eilt, melden Sie sich bitte später noch einmal.",
    "zh-Hans": "如非紧急事项，请稍后再联系我们。",
    "zh-Hant": "若非緊急事項，請稍後再與我們聯絡。",
  },
  standardText: {
    en: "We are working on it and apologize for the inconvenience.",
    de: "Wir arbeiten an einer Lösung und bitten um Entschuldigung.",
    "zh-Hans": "我们正在处理，给您带来不便，敬请谅解。",
    "zh-Hant": "我們正在處理，造成不便，敬請見諒。",
  },
  webChat: { en: "web chat", de: "Webchat", "zh-Hans": "在线客服", "zh-Hant": "線上客服" },
});
