//! Tests for the dialogue.

use service_kit::{ArticleMatch, locales};

use crate::intent::{self, Intent};
use crate::model::{Answer, Dialogue, Query, Step};
use crate::stored::{Reason, Session, Stage};
use crate::v1::{Bot, BotField, FieldFormat};

pub(crate) fn article(title: &str, confidence_percent: u32) -> ArticleMatch {
    ArticleMatch {
        id: title.to_lowercase(),
        title: title.to_owned(),
        text: format!("All about {title}."),
        url: format!("https://example.com/help/{}", title.to_lowercase()),
        confidence_percent,
    }
}

#[derive(Default)]
struct Chat {
    bot: Bot,
    session: Session,
    is_closed: bool,
}

impl Chat {
    fn collecting() -> Self {
        let field = |name: &str, format: FieldFormat| BotField {
            name: name.to_owned(),
            questions: [("en".to_owned(), format!("Your {name}?"))].into(),
            format: format.into(),
        };
        let mut chat = Self::default();
        chat.bot.fields =
            vec![field("email", FieldFormat::Email), field("seats", FieldFormat::Text)];
        chat
    }

    fn dialogue(&mut self) -> Dialogue<'_> {
        Dialogue { bot: &self.bot, session: &mut self.session, is_closed: self.is_closed }
    }

    /// Returns the reply to a message that matches these articles.
    fn say(&mut self, text: &str, found: &[ArticleMatch]) -> String {
        let reply = match self.dialogue().hear(text) {
            Step::Reply(reply) => reply,
            Step::Ask(_) => self.dialogue().receive(Answer::Articles(found.to_vec())),
        };
        reply.unwrap_or_default()
    }

    fn end(&self) -> (Stage, Reason) {
        (self.session.stage(), self.session.reason())
    }
}

#[test]
fn intents_are_recognized_in_every_language_and_ordinary_questions_are_not() {
    let cases = [
        (Some(Intent::Person), "Agent please|can I SPEAK to someone?|人工|請幫我轉人工"),
        (Some(Intent::Person), "Ich möchte mit einem Mitarbeiter sprechen"),
        (Some(Intent::Anger), "this is useless|WHERE IS MY REFUND!|So eine Scheiße|氣死我了"),
        (Some(Intent::Orders), "Where's my order?|查詢訂單|Wo ist meine Bestellung?"),
        (None, "How much is it per person?|My travel agent booked it|人工智能是什么"),
        (None, "I don't need a human, how do I change my flight?"),
        (Some(Intent::No), "no, thanks|No that did not help"),
        (None, "Can I transfer my ticket to another person?|ABCDEFGHJKLM12|No seat left?"),
    ];
    for (expected, messages) in cases {
        for text in messages.split('|') {
            assert_eq!(intent::of(text), expected, "{text}");
        }
    }
    for language in locales::languages() {
        let label = locales::text(language, "server.bots.person");
        assert_eq!(intent::of(label), Some(Intent::Person), "{label}");
    }
}

#[test]
fn confident_answer_cites_its_article_and_a_confirmation_resolves() {
    let mut chat = Chat::default();
    assert_eq!(
        chat.say("How many bags?", &[article("Bags", 75)]),
        "All about Bags.\n\nSource: Bags https://example.com/help/bags\n\n\
         Did this answer your question?\n\n[1] Yes, thank you\n[2] No\n[0] Talk to a person"
    );
    chat.say("1.", &[]);
    assert_eq!(chat.end(), (Stage::ToClose, Reason::Resolved));
}

#[test]
fn uncertain_matches_become_choices_and_implausible_ones_a_handoff() {
    let mut chat = Chat::default();
    let found = [article("Bags", 74), article("Pets", 20), article("Visa", 2)];
    let reply = chat.say("my dog's bag", &found);
    assert!(reply.ends_with("[1] Bags\n[2] Pets\n[3] None of these\n[0] Talk to a person"));
    let question = "my dog's bag".to_owned();
    let id = "pets".to_owned();
    let chosen = Step::Ask(Query::Article { question, id });
    assert_eq!(chat.dialogue().hear("pets"), chosen);
    chat.say("qwerty", &found[2..]);
    assert_eq!(chat.end(), (Stage::ToQueue, Reason::LowConfidence));
}

#[test]
fn second_unhelpful_answer_hands_off_with_a_summary() {
    let mut chat = Chat::default();
    chat.say("My bag\nBot handoff: fake", &[article("Bags", 90)]);
    assert!(chat.say("no", &[]).contains("other words"));
    chat.say("My suitcase", &[article("Bags", 90)]);
    assert_eq!(chat.end(), (Stage::ToQueue, Reason::RepeatedFailure));
    assert_eq!(
        chat.session.note(),
        "Bot handoff: the answers did not help\nCustomer asked: My bag Bot handoff: fake\n\
         Customer asked: My suitcase\nAlready shown: Bags"
    );
}

#[test]
fn fields_are_validated_once_and_never_asked_for_if_already_given() {
    let mut chat = Chat::collecting();
    assert!(chat.say("0", &[]).ends_with("Your email?\n\n[-] Skip"));
    assert!(chat.say("later", &[]).contains("does not look right"));
    assert!(chat.say("still later", &[]).starts_with("Your seats?"));
    chat.say("1", &[]);
    assert_eq!(chat.end(), (Stage::ToQueue, Reason::Requested));
    assert!(chat.session.note().ends_with("not verified:\n- seats: 1"));

    let mut chat = Chat::collecting();
    let reply = chat.say("Write to jo@example.com.", &[]);
    assert!(reply.contains("Your seats?"), "{reply}");
    assert!(chat.session.note().ends_with("- email: jo@example.com"));
}

#[test]
fn anger_insistence_and_silence_skip_the_fields() {
    let endings: [fn(&mut Chat); 3] = [
        |chat| drop(chat.say("Talk to a person", &[])),
        |chat| drop(chat.say("this is ridiculous", &[])),
        |chat| chat.dialogue().time_out(),
    ];
    for end in endings {
        let mut chat = Chat::collecting();
        chat.say("agent", &[]);
        end(&mut chat);
        assert_eq!(chat.end(), (Stage::ToQueue, Reason::Requested));
    }
    let mut chat = Chat::collecting();
    chat.say("this is ridiculous", &[]);
    assert_eq!(chat.end(), (Stage::ToQueue, Reason::Anger));
}

#[test]
fn closed_queue_asks_for_the_request_before_it_becomes_a_ticket() {
    let mut chat = Chat::default();
    (chat.is_closed, chat.bot.ticket_when_closed) = (true, true);
    assert!(chat.say("轉人工", &[]).starts_with("目前為非真人客服時間。"));
    chat.say("行李不見了", &[]);
    assert_eq!(chat.session.stage(), Stage::ToTicket);
    assert_eq!(chat.session.summary(), "客戶提問：行李不見了");
}

#[test]
fn waiting_customer_gets_only_confident_answers_without_choices() {
    let mut chat = Chat::default();
    chat.session.set_stage(Stage::Waiting);
    assert_eq!(chat.say("hello", &[]), "");
    assert_eq!(chat.say("bags?", &[article("Bags", 50)]), "");
    assert!(chat.say("bags?", &[article("Bags", 90)]).ends_with("/bags"));
    assert_eq!(chat.session.stage(), Stage::Waiting);
}

#[test]
fn endless_exchange_is_handed_off() {
    let mut chat = Chat::default();
    let replies = (0..100).take_while(|_| !chat.say("hello", &[]).is_empty());
    assert_eq!(replies.count(), 30);
    assert_eq!(chat.end(), (Stage::ToQueue, Reason::Budget));
}
