// The texts of the widget's help articles.

import { translator } from "../../lib/i18n.js";

export const t = translator({
  articles: { en: "Help articles", de: "Hilfeartikel", "zh-Hans": "帮助文章", "zh-Hant": "說明文章" },
  failed: {
    en: "That did not work. Please try again.",
    de: "Das hat nicht geklappt. Bitte versuchen Sie es erneut.",
    "zh-Hans": "操作失败，请重试。",
    "zh-Hant": "操作失敗，請再試一次。",
  },
  found: {
    en: { one: "{count} article found", other: "{count} articles found" },
    de: "{count} Artikel gefunden",
    "zh-Hans": "找到 {count} 篇文章",
    "zh-Hant": "找到 {count} 篇文章",
  },
  helped: {
    en: "Did this help?",
    de: "War das hilfreich?",
    "zh-Hans": "这篇文章有帮助吗？",
    "zh-Hant": "這篇文章有幫助嗎？",
  },
  no: { en: "No", de: "Nein", "zh-Hans": "没有", "zh-Hant": "沒有" },
  noAnswer: {
    en: "We found no article about this.",
    de: "Dazu haben wir keinen Artikel gefunden.",
    "zh-Hans": "没有找到相关文章。",
    "zh-Hant": "找不到相關文章。",
  },
  search: { en: "Search for an answer", de: "Nach einer Antwort suchen", "zh-Hans": "搜索答案", "zh-Hant": "搜尋答案" },
  stillNeedHelp: {
    en: "I still need help",
    de: "Ich brauche weiterhin Hilfe",
    "zh-Hans": "我仍需要帮助",
    "zh-Hant": "我仍需要協助",
  },
  thanks: {
    en: "Thank you for your feedback.",
    de: "Danke für Ihre Rückmeldung.",
    "zh-Hans": "感谢您的反馈。",
    "zh-Hant": "感謝您的意見。",
  },
  withdrawn: {
    en: "This article is no longer available.",
    de: "Dieser Artikel ist nicht mehr verfügbar.",
    "zh-Hans": "这篇文章已下线。",
    "zh-Hant": "這篇文章已下架。",
  },
  yes: { en: "Yes", de: "Ja", "zh-Hans": "有", "zh-Hant": "有" },
});
