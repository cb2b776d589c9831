// The texts of the transcript.

import { translator } from "../lib/i18n.js";

export const t = translator({
  automatic: { en: "Automatic message", de: "Automatische Nachricht", "zh-Hans": "自动消息", "zh-Hant": "自動訊息" },
  customer: { en: "Customer", de: "Kunde", "zh-Hans": "客户", "zh-Hant": "客戶" },
  hidden: { en: "hidden from the customer", de: "für Kunden unsichtbar", "zh-Hans": "客户不可见", "zh-Hant": "客戶看不到" },
  KIND_ABANDONED: { en: "The customer left the queue", de: "Der Kunde hat die Warteschlange verlassen", "zh-Hans": "客户已放弃排队", "zh-Hant": "客戶已放棄排隊" },
  KIND_CLOSED: { en: "Closed", de: "Beendet", "zh-Hans": "已结束", "zh-Hant": "已結束" },
  KIND_HELD: { en: "Put on hold", de: "Geparkt", "zh-Hans": "已挂起", "zh-Hant": "已保留" },
  KIND_JOINED: { en: "{name} joined", de: "{name} ist beigetreten", "zh-Hans": "{name} 已接入", "zh-Hant": "{name} 已加入" },
  KIND_REQUEUED: { en: "Returned to the queue", de: "Zurück in der Warteschlange", "zh-Hans": "已退回队列", "zh-Hant": "已退回佇列" },
  KIND_RESUMED: { en: "Resumed", de: "Fortgesetzt", "zh-Hans": "已恢复", "zh-Hant": "已恢復" },
  KIND_TRANSFERRED: { en: "Transferred", de: "Weitergeleitet", "zh-Hans": "已转接", "zh-Hant": "已轉接" },
  latest: { en: "Go to the latest message", de: "Zur neuesten Nachricht", "zh-Hans": "回到最新消息", "zh-Hant": "回到最新訊息" },
  note: { en: "Internal note", de: "Interne Notiz", "zh-Hans": "内部备注", "zh-Hant": "內部備註" },
  read: { en: "Read", de: "Gelesen", "zh-Hans": "已读", "zh-Hant": "已讀" },
  sending: { en: "Sending", de: "Wird gesendet", "zh-Hans": "发送中", "zh-Hant": "傳送中" },
  sent: { en: "Sent", de: "Gesendet", "zh-Hans": "已发送", "zh-Hant": "已傳送" },
  showAll: { en: "Show all", de: "Alles anzeigen", "zh-Hans": "展开全部", "zh-Hant": "顯示全部" },
  showEarlier: { en: "Show earlier messages", de: "Frühere Nachrichten anzeigen", "zh-Hans": "显示更早的消息", "zh-Hant": "顯示較早的訊息" },
  showLess: { en: "Show less", de: "Weniger anzeigen", "zh-Hans": "收起", "zh-Hant": "收合" },
  supervisor: { en: "{name}, supervisor", de: "{name}, Teamleitung", "zh-Hans": "{name}（主管）", "zh-Hant": "{name}（主管）" },
  system: { en: "System", de: "System", "zh-Hans": "系统", "zh-Hant": "系統" },
  transcript: { en: "Transcript", de: "Verlauf", "zh-Hans": "会话记录", "zh-Hant": "對話紀錄" },
  typing: { en: "{name} is typing…", de: "{name} schreibt …", "zh-Hans": "{name} 正在输入…", "zh-Hant": "{name} 正在輸入…" },
  whisper: { en: "Whisper", de: "Hinweis der Teamleitung", "zh-Hans": "主管密语", "zh-Hant": "主管密語" },
});
