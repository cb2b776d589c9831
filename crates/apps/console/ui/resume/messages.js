// The texts of the page that a resume link opens.

import { translator } from "../lib/i18n.js";

export const t = translator({
  expired: {
    en: "This link has expired",
    de: "Dieser Link ist abgelaufen",
    "zh-Hans": "此链接已过期",
    "zh-Hant": "此連結已過期",
  },
  expiredText: {
    en: "To continue, reply to our last message, or ask us for a new link.",
    de: "Antworten Sie einfach auf unsere letzte Nachricht oder bitten Sie uns um einen neuen Link.",
    "zh-Hans": "如需继续，请回复我们的上一条消息，或向我们索取新链接。",
    "zh-Hant": "如要繼續，請回覆我們的上一則訊息，或向我們索取新連結。",
  },
  failed: {
    en: "We cannot open your conversation right now",
    de: "Ihre Unterhaltung lässt sich gerade nicht öffnen",
    "zh-Hans": "暂时无法打开您的会话",
    "zh-Hant": "目前無法開啟您的對話",
  },
  failedText: {
    en: "Check your connection, and try again.",
    de: "Prüfen Sie Ihre Verbindung und versuchen Sie es erneut.",
    "zh-Hans": "请检查网络连接后重试。",
    "zh-Hant": "請檢查網路連線後再試一次。",
  },
  gone: {
    en: "This conversation is no longer available",
    de: "Diese Unterhaltung ist nicht mehr verfügbar",
    "zh-Hans": "此会话已失效",
    "zh-Hant": "此對話已失效",
  },
  goneText: {
    en: "If you still need help, please write to us again.",
    de: "Wenn Sie noch Hilfe brauchen, schreiben Sie uns bitte erneut.",
    "zh-Hans": "如仍需帮助，请重新联系我们。",
    "zh-Hant": "如仍需協助，請再次與我們聯絡。",
  },
  missing: {
    en: "This link is incomplete",
    de: "Dieser Link ist unvollständig",
    "zh-Hans": "链接不完整",
    "zh-Hant": "連結不完整",
  },
  missingText: {
    en: "Open the link in our message again, or copy all of it.",
    de: "Öffnen Sie den Link in unserer Nachricht erneut oder kopieren Sie ihn vollständig.",
    "zh-Hans": "请重新打开消息中的链接，或完整复制该链接。",
    "zh-Hant": "請重新開啟訊息中的連結，或完整複製該連結。",
  },
  opening: {
    en: "Opening your conversation…",
    de: "Ihre Unterhaltung wird geöffnet …",
    "zh-Hans": "正在打开您的会话…",
    "zh-Hant": "正在開啟您的對話…",
  },
  retry: { en: "Try again", de: "Erneut versuchen", "zh-Hans": "重试", "zh-Hant": "重試" },
  title: { en: "Your conversation", de: "Ihre Unterhaltung", "zh-Hans": "您的会话", "zh-Hant": "您的對話" },
  used: {
    en: "This link was already used or is not valid",
    de: "Dieser Link wurde bereits verwendet oder ist ungültig",
    "zh-Hans": "此链接已被使用或无效",
    "zh-Hant": "此連結已被使用或無效",
  },
  usedText: {
    en: "For your security, a link works in only one browser. Continue there, reply to our last message, or ask us for a new link.",
    de: "Zu Ihrer Sicherheit funktioniert ein Link nur in einem Browser. Schreiben Sie dort weiter, antworten Sie auf unsere letzte Nachricht oder bitten Sie uns um einen neuen Link.",
    "zh-Hans":
      "为保障安全，每个链接只能在一个浏览器中使用。请在该浏览器中继续、回复我们的上一条消息，或向我们索取新链接。",
    "zh-Hant":
      "為保障安全，每個連結只能在一個瀏覽器中使用。請在該瀏覽器中繼續、回覆我們的上一則訊息，或向我們索取新連結。",
  },
});
