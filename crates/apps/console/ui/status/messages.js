// The texts of the public status page.

import { translator } from "../lib/i18n.js";

export const t = translator({
  allWell: {
    en: "Customer service is operating normally",
    de: "Der Kundenservice läuft normal",
    "zh-Hans": "客服系统运行正常",
    "zh-Hant": "客服系統運作正常",
  },
  busy: {
    en: "Waiting times are longer than usual",
    de: "Die Wartezeiten sind länger als sonst",
    "zh-Hans": "等待时间比平时长",
    "zh-Hant": "等候時間比平常長",
  },
  checked: {
    en: "Last checked at {time}.",
    de: "Zuletzt geprüft um {time}.",
    "zh-Hans": "上次检查：{time}。",
    "zh-Hant": "上次檢查：{time}。",
  },
  current: { en: "Current notices", de: "Aktuelle Hinweise", "zh-Hans": "当前公告", "zh-Hant": "目前公告" },
  disrupted: {
    en: "Some services are affected",
    de: "Einige Dienste sind beeinträchtigt",
    "zh-Hans": "部分服务受到影响",
    "zh-Hant": "部分服務受到影響",
  },
  history: { en: "Last seven days", de: "Letzte sieben Tage", "zh-Hans": "最近七天", "zh-Hant": "最近七天" },
  language: { en: "Language", de: "Sprache", "zh-Hans": "语言", "zh-Hant": "語言" },
  lasted: {
    en: "{start} · lasted {duration}",
    de: "{start} · Dauer: {duration}",
    "zh-Hans": "{start} · 持续 {duration}",
    "zh-Hant": "{start} · 持續 {duration}",
  },
  noHistory: {
    en: "There are no earlier notices.",
    de: "Es gibt keine früheren Hinweise.",
    "zh-Hans": "没有历史公告。",
    "zh-Hant": "沒有先前的公告。",
  },
  refreshes: {
    en: "This page updates automatically.",
    de: "Diese Seite aktualisiert sich automatisch.",
    "zh-Hans": "本页面会自动更新。",
    "zh-Hant": "本頁面會自動更新。",
  },
  since: { en: "Since {start}", de: "Seit {start}", "zh-Hans": "开始于 {start}", "zh-Hant": "開始於 {start}" },
  title: { en: "Service status", de: "Servicestatus", "zh-Hans": "服务状态", "zh-Hant": "服務狀態" },
  unknown: {
    en: "The current status is not available",
    de: "Der aktuelle Status ist nicht abrufbar",
    "zh-Hans": "暂时无法获取当前状态",
    "zh-Hant": "暫時無法取得目前狀態",
  },
});
