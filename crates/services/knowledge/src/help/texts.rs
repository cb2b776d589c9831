//! The fixed texts of the help center. They contain nothing that needs escaping.

use crate::language;

pub(super) struct Texts {
    pub(super) name: &'static str,
    pub(super) greeting: &'static str,
    pub(super) search: &'static str,
    pub(super) placeholder: &'static str,
    pub(super) languages: &'static str,
    pub(super) all: &'static str,
    pub(super) more: &'static str,
    pub(super) general: &'static str,
    pub(super) results: &'static str,
    pub(super) no_results: &'static str,
    pub(super) no_articles: &'static str,
    pub(super) helpful: &'static str,
    pub(super) yes: &'static str,
    pub(super) no: &'static str,
    pub(super) thanks: &'static str,
    pub(super) not_found: &'static str,
    pub(super) unavailable: &'static str,
}

/// Returns the texts for a language tag. English is the default.
pub(super) fn of(tag: &str) -> &'static Texts {
    match language::primary(tag) {
        "de" => &GERMAN,
        "zh" if language::is_traditional(tag) => &TRADITIONAL,
        "zh" => &SIMPLIFIED,
        _ => &ENGLISH,
    }
}

/// Returns a language's name in that language, or else its tag.
pub(super) fn language_name(tag: &str) -> &str {
    match tag {
        "en" => "English",
        "de" => "Deutsch",
        "es" => "Español",
        "fr" => "Français",
        "ja" => "日本語",
        "zh" => "中文",
        "zh-Hans" | "zh-CN" => "简体中文",
        "zh-Hant" | "zh-TW" => "繁體中文",
        other => other,
    }
}

const ENGLISH: Texts = Texts {
    name: "Help center",
    greeting: "How can we help?",
    search: "Search",
    placeholder: "Ask a question",
    languages: "Languages",
    all: "All articles",
    more: "More articles",
    general: "General",
    results: "Search results",
    no_results: "No article matches your search. Try other words.",
    no_articles: "There are no articles yet.",
    helpful: "Was this article helpful?",
    yes: "Yes",
    no: "No",
    thanks: "Thank you for your feedback.",
    not_found: "This page does not exist",
    unavailable: "That did not work. Please try again in a moment.",
};

const GERMAN: Texts = Texts {
    name: "Hilfe-Center",
    greeting: "Wie können wir helfen?",
    search: "Suchen",
    placeholder: "Stellen Sie eine Frage",
    languages: "Sprachen",
    all: "Alle Artikel",
    more: "Weitere Artikel",
    general: "Allgemein",
    results: "Suchergebnisse",
    no_results: "Kein Artikel passt zu Ihrer Suche. Versuchen Sie es mit anderen Wörtern.",
    no_articles: "Es gibt noch keine Artikel.",
    helpful: "War dieser Artikel hilfreich?",
    yes: "Ja",
    no: "Nein",
    thanks: "Vielen Dank für Ihre Rückmeldung.",
    not_found: "Diese Seite gibt es nicht",
    unavailable: "Das hat nicht geklappt. Bitte versuchen Sie es gleich noch einmal.",
};

const SIMPLIFIED: Texts = Texts {
    name: "帮助中心",
    greeting: "需要什么帮助？",
    search: "搜索",
    placeholder: "请输入您的问题",
    languages: "语言",
    all: "全部文章",
    more: "更多文章",
    general: "常规",
    results: "搜索结果",
    no_results: "没有找到相关文章，请尝试其他关键词。",
    no_articles: "暂无文章。",
    helpful: "这篇文章对您有帮助吗？",
    yes: "有帮助",
    no: "没有帮助",
    thanks: "感谢您的反馈。",
    not_found: "页面不存在",
    unavailable: "操作未成功，请稍后重试。",
};

const TRADITIONAL: Texts = Texts {
    name: "說明中心",
    greeting: "需要什麼協助？",
    search: "搜尋",
    placeholder: "請輸入您的問題",
    languages: "語言",
    all: "所有文章",
    more: "更多文章",
    general: "一般",
    results: "搜尋結果",
    no_results: "找不到相關文章，請嘗試其他關鍵字。",
    no_articles: "目前沒有文章。",
    helpful: "這篇文章對您有幫助嗎？",
    yes: "有幫助",
    no: "沒有幫助",
    thanks: "感謝您的意見。",
    not_found: "找不到此頁面",
    unavailable: "操作未成功，請稍後再試。",
};
