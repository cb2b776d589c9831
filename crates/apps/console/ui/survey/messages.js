// The texts of the survey that customers answer.

import { translator } from "../lib/i18n.js";

export const t = translator({
  attitude: {
    en: "How friendly were we?",
    de: "Wie freundlich waren wir?",
    "zh-Hans": "您对服务态度满意吗？",
    "zh-Hant": "您對服務態度滿意嗎？",
  },
  bad: { en: "Bad", de: "Schlecht", "zh-Hans": "很差", "zh-Hant": "很差" },
  closed: {
    en: "This survey has closed. Thank you for your time.",
    de: "Diese Umfrage ist beendet. Vielen Dank für Ihre Zeit.",
    "zh-Hans": "本次调查已结束，感谢您的关注。",
    "zh-Hant": "這份問卷已截止，感謝您的關注。",
  },
  comment: {
    en: "Comment (optional)",
    de: "Kommentar (optional)",
    "zh-Hans": "评价内容（选填）",
    "zh-Hant": "意見（選填）",
  },
  empty: {
    en: "Choose an answer or write a comment.",
    de: "Wählen Sie eine Antwort oder schreiben Sie einen Kommentar.",
    "zh-Hans": "请选择一项或填写评价。",
    "zh-Hant": "請選擇一項或填寫意見。",
  },
  failed: {
    en: "That did not work. Please try again.",
    de: "Das hat nicht geklappt. Bitte versuchen Sie es erneut.",
    "zh-Hans": "操作失败，请重试。",
    "zh-Hant": "操作失敗，請再試一次。",
  },
  followUp: {
    en: "We are sorry that you are not satisfied. A supervisor will look into it.",
    de: "Es tut uns leid, dass Sie nicht zufrieden sind. Unsere Teamleitung kümmert sich darum.",
    "zh-Hans": "很抱歉未能让您满意，主管将会跟进处理。",
    "zh-Hant": "很抱歉未能讓您滿意，主管將會跟進處理。",
  },
  good: { en: "Good", de: "Gut", "zh-Hans": "满意", "zh-Hant": "滿意" },
  great: { en: "Great", de: "Sehr gut", "zh-Hans": "非常满意", "zh-Hant": "非常滿意" },
  howWasChat: {
    en: "How was your chat with {name}?",
    de: "Wie war Ihr Chat mit {name}?",
    "zh-Hans": "您对 {name} 的服务满意吗？",
    "zh-Hant": "您對 {name} 的服務滿意嗎？",
  },
  howWasService: {
    en: "How satisfied are you with our service?",
    de: "Wie zufrieden sind Sie mit unserem Service?",
    "zh-Hans": "您对本次服务满意吗？",
    "zh-Hant": "您對這次的服務滿意嗎？",
  },
  howWasTicket: {
    en: "How did we handle your request?",
    de: "Wie haben wir Ihr Anliegen bearbeitet?",
    "zh-Hans": "您对本次处理满意吗？",
    "zh-Hant": "您對這次的處理滿意嗎？",
  },
  invalid: {
    en: "This link is not valid. Open the link in our message again, or copy all of it.",
    de: "Dieser Link ist ungültig. Öffnen Sie den Link in unserer Nachricht erneut oder kopieren Sie ihn vollständig.",
    "zh-Hans": "链接无效。请重新打开消息中的链接，或完整复制该链接。",
    "zh-Hant": "連結無效。請重新開啟訊息中的連結，或完整複製該連結。",
  },
  loading: { en: "Loading…", de: "Wird geladen …", "zh-Hans": "正在加载…", "zh-Hant": "載入中…" },
  more: { en: "Tell us more", de: "Erzählen Sie uns mehr", "zh-Hans": "补充评价", "zh-Hant": "補充意見" },
  okay: { en: "Okay", de: "Okay", "zh-Hans": "一般", "zh-Hant": "普通" },
  poor: { en: "Poor", de: "Mäßig", "zh-Hans": "不满意", "zh-Hant": "不滿意" },
  resolution: {
    en: "How well did we solve your request?",
    de: "Wie gut haben wir Ihr Anliegen gelöst?",
    "zh-Hans": "您对处理结果满意吗？",
    "zh-Hant": "您對處理結果滿意嗎？",
  },
  sendDetails: { en: "Send answers", de: "Antworten senden", "zh-Hans": "提交", "zh-Hant": "送出" },
  sendRating: { en: "Send rating", de: "Bewertung senden", "zh-Hans": "提交评价", "zh-Hant": "送出評分" },
  skip: { en: "Skip", de: "Überspringen", "zh-Hans": "跳过", "zh-Hant": "略過" },
  speed: {
    en: "How quickly did we help you?",
    de: "Wie schnell haben wir Ihnen geholfen?",
    "zh-Hans": "您对响应速度满意吗？",
    "zh-Hant": "您對回應速度滿意嗎？",
  },
  thanks: {
    en: "Thank you for your feedback.",
    de: "Vielen Dank für Ihre Bewertung.",
    "zh-Hans": "感谢您的评价。",
    "zh-Hant": "感謝您的評分。",
  },
  title: { en: "Your feedback", de: "Ihre Bewertung", "zh-Hans": "服务评价", "zh-Hant": "服務評分" },
  tooLate: {
    en: "This answer can no longer be given.",
    de: "Diese Antwort ist nicht mehr möglich.",
    "zh-Hans": "已无法提交此评价。",
    "zh-Hant": "已無法送出這項評分。",
  },
});
