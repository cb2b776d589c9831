//! The messages that customers receive when their conversation moves.

/// The sentences of one language. `{}` stands for a value.
struct Sentences {
    unavailable: &'static str,
    moved: &'static str,
    link: &'static str,
    hotline: &'static str,
}

const EN: Sentences = Sentences {
    unavailable: "{} is unavailable right now.",
    moved: "Your conversation with us continues here.",
    link: "You can also continue on the web: {}",
    hotline: "Hotline: {}",
};
const DE: Sentences = Sentences {
    unavailable: "{} ist zurzeit nicht erreichbar.",
    moved: "Ihr Gespräch mit uns geht hier weiter.",
    link: "Sie können es auch im Web fortsetzen: {}",
    hotline: "Hotline: {}",
};
const ZH_HANS: Sentences = Sentences {
    unavailable: "{} 暂时无法使用。",
    moved: "您的对话将在这里继续。",
    link: "您也可以在网页上继续：{}",
    hotline: "客服热线：{}",
};
const ZH_HANT: Sentences = Sentences {
    unavailable: "{} 暫時無法使用。",
    moved: "您的對話將在這裡繼續。",
    link: "您也可以在網頁上繼續：{}",
    hotline: "客服專線：{}",
};

fn sentences(language: &str) -> &'static Sentences {
    let language = language.to_ascii_lowercase();
    let mut subtags = language.split(['-', '_']);
    match (subtags.next(), subtags.next()) {
        (Some("de"), _) => &DE,
        (Some("zh"), Some("hant" | "tw" | "hk" | "mo")) => &ZH_HANT,
        (Some("zh"), _) => &ZH_HANS,
        _ => &EN,
    }
}

/// Returns the first message on a new route. A sentence whose value is empty is left out.
pub(crate) fn announcement(language: &str, unavailable: &str, link: &str, hotline: &str) -> String {
    let sentences = sentences(language);
    let fill =
        |sentence: &str, value: &str| (!value.is_empty()).then(|| sentence.replace("{}", value));
    let lines = [
        fill(sentences.unavailable, unavailable),
        Some(sentences.moved.to_owned()),
        fill(sentences.link, link),
        fill(sentences.hotline, hotline),
    ];
    Vec::from_iter(lines.into_iter().flatten()).join("\n")
}
