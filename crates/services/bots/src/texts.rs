//! What bots say, in English, German, Simplified Chinese and Traditional Chinese.

use text::simplified;

use crate::stored::Reason;

/// The language tags, in the order of a [`Text`].
pub(crate) const LANGUAGES: [&str; 4] = ["en", "de", "zh-Hans", "zh-Hant"];

/// One text in all languages. `{}` stands for a value.
#[derive(Clone, Copy)]
pub(crate) struct Text(pub(crate) [&'static str; 4]);

impl Text {
    /// Returns the text for a language tag.
    pub(crate) fn of(self, tag: &str) -> &'static str {
        self.0[position(tag)]
    }

    pub(crate) fn with(self, tag: &str, value: &str) -> String {
        self.of(tag).replace("{}", value)
    }
}

/// Returns the position in [`LANGUAGES`] of the language that serves a tag.
pub(crate) fn position(tag: &str) -> usize {
    let mut parts = tag.split('-');
    match (parts.next(), parts.next()) {
        (Some("de"), _) => 1,
        (Some("zh"), Some("Hant" | "TW" | "HK" | "MO")) => 3,
        (Some("zh"), _) => 2,
        _ => 0,
    }
}

/// Returns the tag of a text that is mostly Chinese, unless `tag` is already precise or Japanese.
pub(crate) fn detect_chinese(tag: &str, text: &str) -> Option<&'static str> {
    let is_han = |letter: &char| matches!(letter, '\u{4e00}'..='\u{9fff}');
    let has_kana = (text.chars()).any(|letter| matches!(letter, '\u{3040}'..='\u{30ff}'));
    let is_chinese = text.chars().filter(is_han).count() * 4 > text.chars().count();
    let is_traditional = text.chars().any(|letter| simplified(letter) != letter);
    let is_settled = tag.starts_with("zh-") || tag.starts_with("ja");
    (is_chinese && !has_kana && !is_settled).then_some(match is_traditional {
        true => "zh-Hant",
        false => "zh-Hans",
    })
}

macro_rules! texts {
    ($($name:ident: $($text:literal),+;)+) => {
        $(pub(crate) const $name: Text = Text([$($text),+]);)+
    };
}

texts! {
    GREETING: "Hello! I am an automated assistant. How can I help?",
        "Guten Tag! Ich bin ein automatischer Assistent. Wie kann ich helfen?",
        "您好！我是智能助手，请问有什么可以帮您？", "您好！我是智慧助理，請問需要什麼協助？";
    PERSON: "Talk to a person", "Mit einem Menschen sprechen", "转人工客服", "轉接真人客服";
    MY_ORDERS: "Show my orders", "Meine Bestellungen anzeigen", "查询我的订单", "查詢我的訂單";
    ACCEPT: "Yes, thank you", "Ja, danke", "已解决，谢谢", "已解決，謝謝";
    REJECT: "No", "Nein", "未解决", "未解決";
    NONE_OF_THESE: "None of these", "Nichts davon", "都不是", "都不是";
    SKIP: "Skip", "Überspringen", "跳过", "略過";
    DID_IT_HELP: "Did this answer your question?", "Ist Ihre Frage damit beantwortet?",
        "您的问题解决了吗？", "您的問題解決了嗎？";
    DID_YOU_MEAN: "Is your question about one of these?", "Geht es um eines dieser Themen?",
        "您想问的是以下问题吗？", "您想問的是以下問題嗎？";
    REPHRASE: "I am sorry. Could you describe it in other words?",
        "Das tut mir leid. Können Sie Ihr Anliegen anders beschreiben?",
        "抱歉，可以换个说法描述一下吗？", "抱歉，可以換個說法描述一下嗎？";
    SOURCE: "Source: {}", "Quelle: {}", "来源：{}", "來源：{}";
    ORDERS: "These are your orders:", "Das sind Ihre Bestellungen:", "您的订单如下：", "您的訂單如下：";
    NO_ORDERS: "I found no orders for you. If you have a customer account, please sign in first.",
        "Ich habe keine Bestellungen gefunden. Falls Sie ein Kundenkonto haben, melden Sie sich bitte zuerst an.",
        "没有查到您的订单。如果您有账户，请先登录。", "查不到您的訂單。如果您有帳戶，請先登入。";
    CANNOT_HELP: "I am sorry, I cannot help with this myself.",
        "Dabei kann ich leider nicht selbst helfen.",
        "抱歉，这个问题我暂时无法解答。", "抱歉，這個問題我暫時無法解答。";
    APOLOGY: "I am sorry for the trouble.", "Entschuldigen Sie bitte die Umstände.",
        "很抱歉给您带来不便。", "很抱歉造成您的不便。";
    BEFORE_HANDOFF: "I will pass this on to our team.", "Ich gebe Ihr Anliegen an unser Team weiter.",
        "我会为您转交人工客服。", "我會為您轉交真人客服。";
    ASK_REQUEST: "What do you need help with?", "Worum geht es?",
        "请问您需要什么帮助？", "請問您需要什麼協助？";
    INVALID: "That does not look right.", "Das scheint nicht zu stimmen.",
        "格式似乎不正确。", "格式似乎不正確。";
    CONNECTING: "I am connecting you with our team. They can see this conversation, so you do not have to repeat anything.",
        "Ich verbinde Sie mit unserem Team. Es sieht diese Unterhaltung, Sie müssen also nichts wiederholen.",
        "正在为您转接人工客服。客服可以看到本次对话，您无需重复说明。",
        "正在為您轉接真人客服。客服可以看到這次對話，您不必重複說明。";
    CLOSED: "Our team is not available right now.", "Unser Team ist gerade nicht erreichbar.",
        "当前为非人工服务时间。", "目前為非真人客服時間。";
    OPENS: "We open again on {}.", "Wir sind wieder erreichbar ab {}.",
        "下次服务时间：{}。", "下次服務時間：{}。";
    QUEUED: "Your request is in the queue, and we will reply here. You do not have to wait.",
        "Ihr Anliegen ist vorgemerkt, und wir antworten Ihnen hier. Sie müssen nicht warten.",
        "您的问题已记录，客服会在这里回复，您无需在线等候。", "您的問題已記錄，客服會在這裡回覆，您不必在線等候。";
    TICKET: "I have created ticket {} for your request, and we will get back to you.",
        "Ich habe für Ihr Anliegen das Ticket {} angelegt. Wir melden uns bei Ihnen.",
        "已为您创建工单 {}，我们会尽快回复。", "已為您建立工單 {}，我們會盡快回覆。";
    GOODBYE: "I am glad I could help. Goodbye!", "Schön, dass ich helfen konnte. Auf Wiedersehen!",
        "很高兴能帮到您，再见！", "很高興能幫上忙，再見！";
    SUBJECT: "Request outside opening hours", "Anfrage außerhalb der Öffnungszeiten",
        "非服务时间的留言", "非服務時間的留言";
    NOTE_REASON: "Bot handoff: {}", "Übergabe vom Bot: {}", "机器人转接：{}", "機器人轉接：{}";
    NOTE_QUESTION: "Customer asked: {}", "Frage: {}", "客户提问：{}", "客戶提問：{}";
    NOTE_ARTICLE: "Already shown: {}", "Bereits gezeigt: {}", "已提供：{}", "已提供：{}";
    NOTE_FIELDS: "Collected, not verified:", "Erfasst, nicht geprüft:",
        "已收集（未验证）：", "已收集（未驗證）：";
    BY_REQUEST: "the customer asked for a person", "auf Kundenwunsch", "客户要求人工服务", "客戶要求真人服務";
    BY_DOUBT: "no confident answer", "keine sichere Antwort", "没有可靠的答案", "沒有可靠的答案";
    BY_REJECTION: "the answers did not help", "die Antworten halfen nicht", "多次回答未能解决问题", "多次回答未能解決問題";
    BY_ANGER: "the customer seems upset", "Anzeichen von Verärgerung", "客户情绪不满", "客戶情緒不滿";
    BY_FAILURE: "the bot failed", "der Bot ist ausgefallen", "机器人故障", "機器人故障";
    BY_BUDGET: "the turn or token limit is reached", "das Nachrichten- oder Token-Limit ist erreicht",
        "已达到轮次或令牌上限", "已達到輪次或權杖上限";
    BY_DISABLING: "the bot was disabled", "der Bot wurde deaktiviert", "机器人已停用", "機器人已停用";
    BY_SUPERVISOR: "by a supervisor", "durch die Teamleitung", "主管转接", "主管轉接";
    BY_BOT: "the bot asked for an agent", "auf Wunsch des Bots", "机器人请求人工处理", "機器人要求真人處理";
}

/// Explains a handoff to the agent.
pub(crate) fn reason(reason: Reason) -> Text {
    match reason {
        Reason::Requested => BY_REQUEST,
        Reason::LowConfidence => BY_DOUBT,
        Reason::RepeatedFailure => BY_REJECTION,
        Reason::Anger => BY_ANGER,
        Reason::BotFailed => BY_FAILURE,
        Reason::Budget => BY_BUDGET,
        Reason::Disabled => BY_DISABLING,
        Reason::Supervisor => BY_SUPERVISOR,
        Reason::BotDecided | Reason::Resolved | Reason::Idle | Reason::Unspecified => BY_BOT,
    }
}

/// Shortens a text to at most `bytes_max` bytes and an ellipsis.
pub(crate) fn shorten(text: &str, bytes_max: usize) -> String {
    match text.len() <= bytes_max {
        true => text.to_owned(),
        false => format!("{}…", &text[..text.floor_char_boundary(bytes_max)]),
    }
}

/// Like [`shorten`], on one line, so that the text cannot imitate other lines of a note or a list.
pub(crate) fn line(text: &str, bytes_max: usize) -> String {
    shorten(&Vec::from_iter(text.split_whitespace()).join(" "), bytes_max)
}

/// Joins the parts that are not empty.
pub(crate) fn join(parts: &[&str], separator: &str) -> String {
    Vec::from_iter(parts.iter().copied().filter(|part| !part.is_empty())).join(separator)
}
