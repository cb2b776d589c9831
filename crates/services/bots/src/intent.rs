//! Recognizes the few intents that every bot handles itself, by keywords in all languages.

use service_kit::locales;
use text::{fold, simplified};

/// What a message is, other than a question.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Intent {
    Person,
    Anger,
    Greeting,
    Yes,
    No,
    Thanks,
    Orders,
}

// The lists are normalized as by `normalize`, and separated by `|`.
const PERSONS: &str = "agent|person|human|operator|representative|someone|advisor|customer service|\
    mitarbeiter|mitarbeiterin|mensch|menschen|berater|beraterin|jemandem|kundenservice|客服";
const CONTACTS: &str = "talk|speak|chat with|connect me|transfer me|put me through|sprechen|reden|\
    verbinden|verbinde|转|找|联系|接通";
const PERSON_PHRASES: &str = "a human|real person|real agent|live agent|human agent|need an agent|\
    want an agent|echter mensch|echten menschen|einen mitarbeiter|转人工|找人工|要人工|人工客服|\
    人工服务|真人";
const DECLINES: &str =
    "don t need a|do not need a|don t want a|do not want a|不用转|不要转|不需要人工";
const ANGER: &str = "angry|furious|ridiculous|useless|stupid|idiot|idiots|unacceptable|outrageous|\
    fed up|wtf|fuck|fucking|bullshit|shit|damn|worst service|terrible service|wütend|stinksauer|\
    unverschämt|unverschämtheit|frechheit|nutzlos|scheisse|verdammt|inakzeptabel|lächerlich|\
    气死|生气|愤怒|太差|太烂|骗子|废物|他妈|什么破|真垃圾|太垃圾|我要投诉";
const GREETINGS: &str = "hi|hello|hey|hi there|hello there|good morning|good afternoon|\
    good evening|help|menu|start|hallo|guten tag|guten morgen|guten abend|moin|servus|hilfe|\
    你好|您好|在吗|哈啰|嗨|帮助";
const YES: &str = "yes|yeah|yep|yes it did|ja|是|是的|对|解决了|已解决";
const NO: &str = "no|nope|not really|no it didn t|that didn t help|that did not help|wrong|nein|\
    no thanks|no thank you|no that didn t help|no that did not help|nein danke|\
    leider nicht|不是|不对|没有|否|没解决|没有解决";
const THANKS: &str = "thanks|thank you|yes thanks|ok thanks|thanks a lot|thank you very much|bye|\
    goodbye|danke|vielen dank|danke schön|tschüss|谢谢|多谢|好的 谢谢|再见";
const ORDERS: &str = "my orders|my bookings|where is my order|where s my order|order status|\
    booking status|status of my order|status of my booking|track my order|meine bestellungen|\
    meine buchungen|wo ist meine bestellung|bestellstatus|status meiner bestellung|\
    status meiner buchung|查订单|查询订单|订单状态|订单到哪|查询我的订单|查我的订单";

/// Folds case, width and Chinese script, and separates the words by single spaces.
pub(crate) fn normalize(text: &str) -> String {
    let folded: String = fold(text.chars()).map(simplified).collect();
    let words = folded.split(|letter: char| !letter.is_alphanumeric());
    Vec::from_iter(words.filter(|word| !word.is_empty())).join(" ")
}

/// Returns true if normalized words are the text with this key in any language.
pub(crate) fn is_translation(words: &str, key: &'static str) -> bool {
    locales::languages().into_iter().any(|tag| normalize(locales::text(tag, key)) == words)
}

/// Returns the intent of a message, or `None` for a question.
pub(crate) fn of(text: &str) -> Option<Intent> {
    let words = normalize(text);
    let padded = format!(" {words} ");
    let is = |list: &str| list.split('|').any(|phrase| phrase == words);
    let has = |list: &str| {
        list.split('|').any(|phrase| match phrase >= "\u{4e00}" {
            // Chinese has no spaces between its words.
            true => words.contains(phrase),
            false => padded.contains(&format!(" {phrase} ")),
        })
    };
    let bare = words.trim_end_matches(" please").trim_end_matches(" bitte");
    let is_bare_person = bare == "人工" || PERSONS.split('|').any(|noun| noun == bare);
    let is_person = is_bare_person || has(PERSON_PHRASES) || (has(PERSONS) && has(CONTACTS));
    let rules = [
        (has(ANGER) || is_shouting(text), Intent::Anger),
        (is_person && !has(DECLINES), Intent::Person),
        (is_translation(&words, "server.bots.person"), Intent::Person),
        (is(GREETINGS), Intent::Greeting),
        (is(YES), Intent::Yes),
        (is(NO), Intent::No),
        (is(THANKS), Intent::Thanks),
        (has(ORDERS), Intent::Orders),
    ];
    let matched = rules.into_iter().find(|(matches, _)| *matches);
    matched.map(|(_, intent)| intent)
}

/// Returns true for an exclamation in capitals, which a booking code or a name is not.
fn is_shouting(text: &str) -> bool {
    let capitals = text.chars().filter(|letter| letter.is_uppercase()).count();
    capitals >= 12 && text.contains('!') && !text.chars().any(char::is_lowercase)
}
