import { translator } from "../lib/i18n.js";

export const t = translator({
  auditReason: { en: "Reason, for the audit log", de: "Grund für das Audit-Protokoll", "zh-Hans": "原因（记入审计日志）", "zh-Hant": "原因（記入稽核紀錄）" },
  cancel: { en: "Cancel", de: "Abbrechen", "zh-Hans": "取消", "zh-Hant": "取消" },
  close: { en: "Close", de: "Schließen", "zh-Hans": "关闭", "zh-Hant": "關閉" },
  errorClosed: { en: "This conversation has ended.", de: "Diese Unterhaltung ist beendet.", "zh-Hans": "此会话已结束。", "zh-Hant": "此對話已結束。" },
  errorConflict: { en: "Another person changed this in the meantime. Reload it and try again.", de: "Eine andere Person hat dies inzwischen geändert. Laden Sie neu und versuchen Sie es erneut.", "zh-Hans": "其他人已修改此内容。请重新加载后再试。", "zh-Hant": "其他人已修改此內容。請重新載入後再試。" },
  errorNetwork: { en: "No site can be reached. Check your connection.", de: "Kein Standort ist erreichbar. Prüfen Sie Ihre Verbindung.", "zh-Hans": "无法连接任何站点。请检查网络。", "zh-Hant": "無法連線至任何站點。請檢查網路。" },
  errorNoConversation: { en: "This conversation does not exist, or you may not read it.", de: "Diese Unterhaltung existiert nicht, oder Sie dürfen sie nicht lesen.", "zh-Hans": "此会话不存在，或您无权查看。", "zh-Hant": "此對話不存在，或您無權檢視。" },
  errorNotOwner: { en: "This conversation is no longer assigned to you.", de: "Diese Unterhaltung ist Ihnen nicht mehr zugewiesen.", "zh-Hans": "此会话已不再由您处理。", "zh-Hant": "此對話已不再由您處理。" },
  errorRateLimited: { en: "Too many requests. Wait a moment and try again.", de: "Zu viele Anfragen. Warten Sie kurz und versuchen Sie es erneut.", "zh-Hans": "请求过于频繁，请稍后再试。", "zh-Hant": "要求過於頻繁，請稍後再試。" },
  errorTooLarge: { en: "The text is too long.", de: "Der Text ist zu lang.", "zh-Hans": "文本过长。", "zh-Hant": "文字過長。" },
  errorUnavailable: { en: "The cluster is temporarily unavailable. Nothing was changed.", de: "Der Cluster ist vorübergehend nicht verfügbar. Es wurde nichts geändert.", "zh-Hans": "集群暂时不可用，未做任何更改。", "zh-Hant": "叢集暫時無法使用，未做任何變更。" },
  errorUnknownOutcome: { en: "The cluster did not confirm the change. Check the result before you try again.", de: "Der Cluster hat die Änderung nicht bestätigt. Prüfen Sie das Ergebnis, bevor Sie es erneut versuchen.", "zh-Hans": "集群未确认此更改。请先检查结果再重试。", "zh-Hant": "叢集未確認此變更。請先檢查結果再重試。" },
  loadFailed: { en: "This did not load", de: "Laden fehlgeschlagen", "zh-Hans": "加载失败", "zh-Hant": "載入失敗" },
  loading: { en: "Loading", de: "Wird geladen", "zh-Hans": "正在加载", "zh-Hant": "正在載入" },
  notPermitted: { en: "You do not have access", de: "Sie haben keinen Zugriff", "zh-Hans": "您没有访问权限", "zh-Hant": "您沒有存取權限" },
  partial: { en: "Some data is missing, because {cells} did not answer.", de: "Einige Daten fehlen, weil {cells} nicht geantwortet hat.", "zh-Hans": "{cells} 未响应，部分数据缺失。", "zh-Hant": "{cells} 未回應，部分資料缺漏。" },
  retry: { en: "Try again", de: "Erneut versuchen", "zh-Hans": "重试", "zh-Hant": "重試" },
  save: { en: "Save", de: "Speichern", "zh-Hans": "保存", "zh-Hant": "儲存" },
});
