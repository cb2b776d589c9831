// The texts of tickets in the widget.

import { translator } from "../../lib/i18n.js";

export const t = translator({
  closed: { en: "Closed", de: "Geschlossen", "zh-Hans": "已关闭", "zh-Hant": "已關閉" },
  closedText: {
    en: "This request is closed. For more help, start a new chat.",
    de: "Dieses Anliegen ist abgeschlossen. Für weitere Hilfe starten Sie einen neuen Chat.",
    "zh-Hans": "此工单已关闭。如需帮助，请发起新会话。",
    "zh-Hant": "此工單已關閉。如需協助，請開始新對話。",
  },
  createdAt: { en: "Created {time}", de: "Erstellt: {time}", "zh-Hans": "创建于 {time}", "zh-Hant": "建立於 {time}" },
  inProgress: { en: "In progress", de: "In Bearbeitung", "zh-Hans": "处理中", "zh-Hant": "處理中" },
  inProgressText: {
    en: "We are working on your request.",
    de: "Wir kümmern uns um Ihr Anliegen.",
    "zh-Hans": "我们正在处理您的工单。",
    "zh-Hant": "我們正在處理您的工單。",
  },
  loadFailed: {
    en: "The latest updates did not load. We keep trying.",
    de: "Der aktuelle Stand konnte nicht geladen werden. Wir versuchen es weiter.",
    "zh-Hans": "未能加载最新进展，正在重试。",
    "zh-Hant": "無法載入最新進度，正在重試。",
  },
  progress: { en: "Progress", de: "Fortschritt", "zh-Hans": "进度", "zh-Hant": "進度" },
  received: { en: "Received", de: "Eingegangen", "zh-Hans": "已受理", "zh-Hant": "已受理" },
  receivedText: {
    en: "We have received your request.",
    de: "Ihr Anliegen ist bei uns eingegangen.",
    "zh-Hans": "我们已收到您的请求。",
    "zh-Hant": "我們已收到您的需求。",
  },
  reply: { en: "Write a reply", de: "Antwort schreiben", "zh-Hans": "输入回复", "zh-Hant": "輸入回覆" },
  replyToReopen: {
    en: "Reply to reopen",
    de: "Antworten und wieder öffnen",
    "zh-Hans": "回复即可重新开启",
    "zh-Hant": "回覆即可重新開啟",
  },
  resolved: { en: "Resolved", de: "Gelöst", "zh-Hans": "已解决", "zh-Hant": "已解決" },
  resolvedText: {
    en: "If you still need help, a reply reopens your request.",
    de: "Brauchen Sie weiter Hilfe? Eine Antwort öffnet Ihr Anliegen wieder.",
    "zh-Hans": "如仍需帮助，回复即可重新开启工单。",
    "zh-Hant": "如仍需協助，回覆即可重新開啟工單。",
  },
  uploading: {
    en: "Uploading your file",
    de: "Ihre Datei wird hochgeladen",
    "zh-Hans": "正在上传文件",
    "zh-Hant": "正在上傳檔案",
  },
  waitingForYou: { en: "Waiting for you", de: "Wartet auf Sie", "zh-Hans": "等待您回复", "zh-Hant": "等待您回覆" },
  waitingForYouText: {
    en: "We need your reply to continue.",
    de: "Wir benötigen Ihre Antwort, um fortzufahren.",
    "zh-Hans": "需要您回复后才能继续处理。",
    "zh-Hant": "需要您回覆後才能繼續處理。",
  },
  you: { en: "You", de: "Sie", "zh-Hans": "您", "zh-Hant": "您" },
  yourTickets: { en: "Your requests", de: "Ihre Anliegen", "zh-Hans": "您的工单", "zh-Hant": "您的工單" },
});
