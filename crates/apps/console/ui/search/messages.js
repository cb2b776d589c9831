// The texts of the search screen.

import { translator } from "../lib/i18n.js";

export const t = translator({
  articles: { en: "Articles", de: "Artikel", "zh-Hans": "文章", "zh-Hant": "文章" },
  box: {
    en: "Articles, tickets, customers and conversations",
    de: "Artikel, Tickets, Kunden und Unterhaltungen",
    "zh-Hans": "文章、工单、客户和会话",
    "zh-Hant": "文章、工單、客戶和對話",
  },
  conversations: { en: "Conversations", de: "Unterhaltungen", "zh-Hans": "会话", "zh-Hant": "對話" },
  customers: { en: "Customers", de: "Kunden", "zh-Hans": "客户", "zh-Hant": "客戶" },
  first: {
    en: "First {count} results",
    de: "Erste {count} Treffer",
    "zh-Hans": "前 {count} 条结果",
    "zh-Hant": "前 {count} 筆結果",
  },
  found: { en: "{count} found", de: "{count} Treffer", "zh-Hans": "{count} 条结果", "zh-Hant": "{count} 筆結果" },
  internal: { en: "Internal", de: "Intern", "zh-Hans": "内部", "zh-Hant": "內部" },
  none: {
    en: "Nothing matches. Try fewer or other words.",
    de: "Keine Treffer. Versuchen Sie weniger oder andere Wörter.",
    "zh-Hans": "没有匹配项。请减少或更换关键词。",
    "zh-Hant": "沒有相符的項目。請減少或更換關鍵字。",
  },
  note: { en: "Note", de: "Notiz", "zh-Hans": "备注", "zh-Hant": "備註" },
  startText: {
    en: "Type words in English, German or Chinese, and press Enter. You find only what you may read.",
    de: "Geben Sie Wörter auf Deutsch, Englisch oder Chinesisch ein und drücken Sie die Eingabetaste. Sie finden nur, was Sie lesen dürfen.",
    "zh-Hans": "输入中文、英文或德文关键词后按回车键。只会显示您有权查看的内容。",
    "zh-Hant": "輸入中文、英文或德文關鍵字後按 Enter 鍵。只會顯示您有權檢視的內容。",
  },
  startTitle: { en: "Search everything", de: "Alles durchsuchen", "zh-Hans": "全局搜索", "zh-Hant": "全域搜尋" },
  submit: { en: "Search", de: "Suchen", "zh-Hans": "搜索", "zh-Hant": "搜尋" },
  tickets: { en: "Tickets", de: "Tickets", "zh-Hans": "工单", "zh-Hant": "工單" },
});
