//! Sample dialogues and names written for `antiphon dev`, in Chinese, English and German.
//!
//! Their queues and topics match the sample routing configuration.

use cli_services::support::dialogue::Speaker::{self, Agent, Customer};

/// One message of a dialogue.
pub type Turn = (Speaker, &'static str);

/// A scripted conversation between a customer and an agent.
pub struct DemoDialogue {
    /// The queue that the intake rules select for the topic. It determines the language.
    pub queue: &'static str,
    pub topic: &'static str,
    /// The customer's first message.
    pub opening: &'static str,
    pub turns: &'static [Turn],
}

/// The dialogues from which simulated customers choose.
pub const DIALOGUES: &[DemoDialogue] = &[
    DemoDialogue {
        queue: "travel-zh",
        topic: "酒店",
        opening: "你好，我想改一下酒店的入住日期。",
        turns: &[
            (Agent, "您好！请问订单号是多少？想改到哪一天？"),
            (Customer, "订单号 88321，改到下周五。"),
            (Agent, "已经帮您改到下周五，价格不变，确认短信马上发给您。"),
            (Customer, "太好了，谢谢！"),
        ],
    },
    DemoDialogue {
        queue: "travel-en",
        topic: "flights",
        opening: "My flight tomorrow was moved by six hours. Can I get on an earlier one?",
        turns: &[
            (Agent, "I am sorry about that. Which flight is it, and where do you start?"),
            (Customer, "AN 417 from Boston."),
            (Agent, "There are two seats at 7:40 in the morning. Shall I put you on that one?"),
            (Customer, "Yes, please."),
            (Agent, "Done. Your new boarding pass is in the app."),
            (Customer, "Got it, thank you."),
        ],
    },
    DemoDialogue {
        queue: "account-de",
        topic: "refund",
        opening: "Guten Tag, wann kommt die Erstattung für meine stornierte Reise?",
        turns: &[
            (Agent, "Guten Tag! Nennen Sie mir bitte die Buchungsnummer?"),
            (Customer, "DE-20931"),
            (
                Agent,
                "Die Erstattung ist heute hinausgegangen und in zwei Werktagen auf Ihrem Konto.",
            ),
            (Customer, "Vielen Dank."),
        ],
    },
    DemoDialogue {
        queue: "city-zh",
        topic: "景点",
        opening: "请问周末去故宫还需要预约吗？",
        turns: &[
            (Agent, "需要的，周末名额比较紧张，建议提前三天预约。"),
            (Customer, "两个人，周六上午还有票吗？"),
            (Agent, "周六上午还有，我帮您约 9 点半的两张可以吗？"),
            (Customer, "可以，麻烦你了。"),
        ],
    },
    DemoDialogue {
        queue: "leisure-en",
        topic: "movies",
        opening: "I booked two seats for the wrong evening.",
        turns: &[
            (Agent, "I can change that. Which evening would you like?"),
            (Customer, "It should be Saturday, not Friday."),
            (Agent, "No problem, Saturday at 8 still has seats together in row F."),
            (Customer, "Row F is fine."),
            (Agent, "Changed. Enjoy the film!"),
            (Customer, "Thanks!"),
        ],
    },
    DemoDialogue {
        queue: "account-de",
        topic: "login",
        opening: "Hallo, ich kann mich nicht mehr anmelden.",
        turns: &[
            (Agent, "Hallo! Bekommen Sie eine Fehlermeldung?"),
            (Customer, "Ja: Konto gesperrt."),
            (Agent, "Ich habe die Sperre aufgehoben. Bitte versuchen Sie es jetzt noch einmal."),
            (Customer, "Es geht wieder, danke!"),
        ],
    },
    DemoDialogue {
        queue: "travel-en",
        topic: "hotels",
        opening: "We land at midnight. Will the hotel in Lisbon hold our room?",
        turns: &[
            (Agent, "Let me check. What is your booking reference?"),
            (Customer, "MT-48213, two nights."),
            (Agent, "I have told the hotel. Reception is open all night."),
            (Customer, "That is a relief, thank you."),
        ],
    },
    DemoDialogue {
        queue: "travel-en",
        topic: "flights",
        opening: "My suitcase did not arrive in Chicago.",
        turns: &[
            (Agent, "I am sorry. Do you have the number on your baggage tag?"),
            (Customer, "Yes, it is 0220 581 934."),
            (Agent, "It is on the next flight. We will deliver it to your hotel by 9 tonight."),
            (Customer, "Great, I will let the front desk know."),
        ],
    },
    DemoDialogue {
        queue: "travel-en",
        topic: "rentalcars",
        opening: "Can I return my rental car in San Diego instead of Los Angeles?",
        turns: &[
            (Agent, "Yes, for a one-way fee of $45. Shall I change it?"),
            (Customer, "Yes, go ahead."),
            (Agent, "Done. The return desk is at Terminal 2."),
            (Customer, "Good to know, thanks."),
        ],
    },
    DemoDialogue {
        queue: "leisure-en",
        topic: "restaurants",
        opening: "Could you find us a table for six near the hotel tonight?",
        turns: &[
            (Agent, "Of course. What time, and is there any food to avoid?"),
            (Customer, "Around 7:30. Two of us are vegetarian."),
            (Agent, "You have a table at Olive Court, a five-minute walk away."),
            (Customer, "Perfect, thanks!"),
        ],
    },
    DemoDialogue {
        queue: "account-en",
        topic: "refund",
        opening: "I was charged twice for the same booking.",
        turns: &[
            (Agent, "I am sorry about that. What is the booking reference?"),
            (Customer, "MT-77105."),
            (Agent, "I have refunded the second charge. It will take up to five business days."),
            (Customer, "Thanks for the quick help."),
        ],
    },
    DemoDialogue {
        queue: "account-en",
        topic: "booking",
        opening: "The miles from my last trip are missing from my account.",
        turns: &[
            (Agent, "Let me look. When did you fly?"),
            (Customer, "On the 12th, Seattle to Denver."),
            (Agent, "I have added 1,024 miles. You should see them now."),
            (Customer, "Yes, there they are."),
        ],
    },
    DemoDialogue {
        queue: "account-de",
        topic: "billing",
        opening: "Ich brauche eine Rechnung mit der Anschrift meiner Firma.",
        turns: &[
            (Agent, "Gern. Wie lautet die Anschrift?"),
            (Customer, "Nordlicht GmbH, Hafenstraße 12, Kiel."),
            (Agent, "Die neue Rechnung ist per E-Mail unterwegs."),
            (Customer, "Ist angekommen, danke."),
        ],
    },
    DemoDialogue {
        queue: "travel-zh",
        topic: "酒店",
        opening: "请问我订的房间含早餐吗？",
        turns: &[
            (Agent, "您好！请提供一下订单号。"),
            (Customer, "订单号 90417。"),
            (Agent, "您的订单含两份早餐，供应时间是 6:30 到 10:00。"),
            (Customer, "好的，谢谢。"),
        ],
    },
    DemoDialogue {
        queue: "city-zh",
        topic: "地铁",
        opening: "从浦东机场到人民广场怎么走最方便？",
        turns: &[
            (Agent, "可以坐地铁 2 号线，大约一个小时。您几点落地？"),
            (Customer, "晚上十一点左右。"),
            (Agent, "那时地铁已经停运，需要我帮您预约接机吗？"),
            (Customer, "好的，麻烦预约一辆。"),
            (Agent, "已经约好，司机会在到达大厅等您。"),
            (Customer, "好的，谢谢。"),
        ],
    },
    DemoDialogue {
        queue: "account-en",
        topic: "refund",
        opening: "When will I get the refund for my canceled hotel?",
        turns: &[
            (Agent, "Let me check. What is the booking reference?"),
            (Customer, "MT-60318."),
            (Agent, "It was sent today, and should reach your card by Friday."),
            (Customer, "Good, thank you."),
        ],
    },
    DemoDialogue {
        queue: "account-en",
        topic: "booking",
        opening: "Can I pay the rest of my trip with a different card?",
        turns: &[
            (Agent, "Yes. Which booking is it for?"),
            (Customer, "MT-52940, the week in Maui."),
            (Agent, "I have emailed you a secure link for the new card."),
            (Customer, "That worked, thanks."),
        ],
    },
    DemoDialogue {
        queue: "account-en",
        topic: "booking",
        opening: "I need a receipt for my expense report.",
        turns: &[
            (Agent, "Of course. For which trip?"),
            (Customer, "Austin, last Tuesday."),
            (Agent, "The receipt is on its way to your inbox."),
            (Customer, "I have it, thanks."),
        ],
    },
    DemoDialogue {
        queue: "account-en",
        topic: "booking",
        opening: "My voucher code is not accepted at checkout.",
        turns: &[
            (Agent, "I am sorry about that. What is the code?"),
            (Customer, "SPRING-40."),
            (Agent, "It expired yesterday, so I have extended it by a week."),
            (Customer, "That is kind of you."),
        ],
    },
    DemoDialogue {
        queue: "leisure-en",
        topic: "weather",
        opening: "Will the boat tour still run if it rains tomorrow?",
        turns: &[
            (Agent, "It runs in light rain. Which departure do you have?"),
            (Customer, "The one at 2 pm."),
            (Agent, "That one is confirmed, and the lower deck is covered."),
            (Customer, "Great, we will be there."),
        ],
    },
    DemoDialogue {
        queue: "leisure-en",
        topic: "ridesharing",
        opening: "Can you book us a ride to the airport for 5 am?",
        turns: &[
            (Agent, "Certainly. How many people and bags?"),
            (Customer, "Three people, four bags."),
            (Agent, "A van will be at your hotel at 5."),
            (Customer, "Wonderful, thanks."),
        ],
    },
    DemoDialogue {
        queue: "leisure-en",
        topic: "restaurants",
        opening: "We are running late for our dinner reservation.",
        turns: &[
            (Agent, "I can call the restaurant. When will you arrive?"),
            (Customer, "In about half an hour."),
            (Agent, "They will hold your table until then."),
            (Customer, "Thank you so much."),
        ],
    },
    DemoDialogue {
        queue: "leisure-en",
        topic: "movies",
        opening: "Is there a film for children this afternoon?",
        turns: &[
            (Agent, "There are two near your hotel. How old are the children?"),
            (Customer, "Five and eight."),
            (Agent, "I have reserved seats for the animated one at 3:30."),
            (Customer, "They will love that."),
        ],
    },
    DemoDialogue {
        queue: "travel-en",
        topic: "flights",
        opening: "Can I add a checked bag to my flight on Sunday?",
        turns: &[
            (Agent, "Yes, for $35. What is your booking reference?"),
            (Customer, "MT-31876."),
            (Agent, "I have added one bag of up to 50 pounds."),
            (Customer, "Thanks a lot."),
        ],
    },
    DemoDialogue {
        queue: "travel-en",
        topic: "hotels",
        opening: "Could we check out later on our last day?",
        turns: &[
            (Agent, "I will ask the hotel. What time would suit you?"),
            (Customer, "Around 2 pm."),
            (Agent, "They have agreed, at no charge."),
            (Customer, "Excellent, thank you."),
        ],
    },
    DemoDialogue {
        queue: "account-de",
        topic: "billing",
        opening: "Kann ich meine Reise in zwei Raten bezahlen?",
        turns: &[
            (Agent, "Ja, gern. Um welche Buchung geht es?"),
            (Customer, "DE-41877"),
            (Agent, "Die zweite Rate ist jetzt 30 Tage vor der Abreise fällig."),
            (Customer, "Prima, danke."),
        ],
    },
    DemoDialogue {
        queue: "account-de",
        topic: "login",
        opening: "Ich möchte meine E-Mail-Adresse ändern.",
        turns: &[
            (Agent, "Gern. Haben Sie noch Zugriff auf die alte Adresse?"),
            (Customer, "Ja, habe ich."),
            (Agent, "Ich habe Ihnen dorthin einen Link zum Ändern geschickt."),
            (Customer, "Hat geklappt, danke."),
        ],
    },
    DemoDialogue {
        queue: "account-de",
        topic: "refund",
        opening: "Mein Gutschein wurde nicht angerechnet.",
        turns: &[
            (Agent, "Das tut mir leid. Wie lautet die Buchungsnummer?"),
            (Customer, "DE-38204"),
            (Agent, "Ich habe Ihnen die 40 Euro erstattet."),
            (Customer, "Sehr gut, vielen Dank."),
        ],
    },
    DemoDialogue {
        queue: "travel-zh",
        topic: "酒店",
        opening: "航班晚点了，酒店能保留房间吗？",
        turns: &[
            (Agent, "可以的，请问您大约几点到店？"),
            (Customer, "凌晨一点左右。"),
            (Agent, "已经通知酒店，房间会为您保留。"),
            (Customer, "那我就放心了。"),
        ],
    },
    DemoDialogue {
        queue: "travel-zh",
        topic: "酒店",
        opening: "可以把大床房换成双床房吗？",
        turns: &[
            (Agent, "您好！请提供一下订单号。"),
            (Customer, "订单号 76258。"),
            (Agent, "已经换成双床房，不需要补差价。"),
            (Customer, "太好了，谢谢。"),
        ],
    },
    DemoDialogue {
        queue: "travel-zh",
        topic: "酒店",
        opening: "酒店有停车位吗？",
        turns: &[
            (Agent, "有的，住客免费。需要帮您预留吗？"),
            (Customer, "需要，一辆车。"),
            (Agent, "已经预留，到店后告诉前台即可。"),
            (Customer, "好的，谢谢。"),
        ],
    },
    DemoDialogue {
        queue: "city-zh",
        topic: "出租",
        opening: "明早六点能帮我约一辆车去虹桥站吗？",
        turns: &[
            (Agent, "可以，请问从哪里出发？"),
            (Customer, "静安寺附近的酒店。"),
            (Agent, "已经约好，司机会提前十分钟到。"),
            (Customer, "麻烦你了。"),
        ],
    },
    DemoDialogue {
        queue: "city-zh",
        topic: "景点",
        opening: "带老人去颐和园，可以租轮椅吗？",
        turns: &[
            (Agent, "可以的，您打算哪天去？"),
            (Customer, "这周四上午。"),
            (Agent, "已经帮您登记，在东宫门领取。"),
            (Customer, "非常感谢。"),
        ],
    },
    DemoDialogue {
        queue: "city-zh",
        topic: "地铁",
        opening: "地铁一日票在哪里买？",
        turns: &[
            (Agent, "各站的服务中心都有。您从哪一站出发？"),
            (Customer, "南京东路。"),
            (Agent, "服务中心就在进站口旁边，可以扫码付款。"),
            (Customer, "明白了，谢谢。"),
        ],
    },
];

/// Returns the turns that end every dialogue in a language.
pub fn farewell(language: &str) -> &'static [Turn] {
    match language {
        "zh" => &[
            (Agent, "请问还有其他可以帮您的吗？"),
            (Customer, "没有了。"),
            (Agent, "好的，祝您旅途愉快！"),
        ],
        "de" => &[
            (Agent, "Kann ich sonst noch etwas für Sie tun?"),
            (Customer, "Nein, das war alles."),
            (Agent, "Dann wünsche ich Ihnen einen schönen Tag!"),
        ],
        _ => &[
            (Agent, "Is there anything else that I can do for you?"),
            (Customer, "No, that is all."),
            (Agent, "Thank you for traveling with us!"),
        ],
    }
}

/// What a simulated agent says to a transferred visitor.
pub const TRANSFERRED_VISITOR: &[Turn] = &[
    (Agent, "Hello! Your chat was transferred to me. I am one of the demo's simulated agents."),
    (Agent, "I will close this chat now. Start a new one to reach Mia or Noah again."),
];

/// Returns what a simulated agent writes to a customer who gave up waiting.
pub fn late_answer(language: &str) -> &'static [Turn] {
    match language {
        "zh" => &[(Agent, "抱歉让您久等了。如果仍需要帮助，请随时回复。")],
        "de" => &[(Agent, "Entschuldigen Sie die Wartezeit. Brauchen Sie noch Hilfe?")],
        _ => &[(Agent, "I am sorry that we missed you. Please write back if you still need help.")],
    }
}

/// Returns common given names and family names for a language.
pub fn names(language: &str) -> (&'static [&'static str], &'static [&'static str]) {
    match language {
        "zh" => (
            &["子涵", "浩然", "欣怡", "建国", "雨桐", "志强", "晓梅", "俊杰", "思远", "丽华"],
            &["王", "李", "张", "刘", "陈", "何", "高", "罗", "郑", "梁"],
        ),
        "de" => (
            &[
                "Katrin", "Lukas", "Sabine", "Murat", "Johanna", "Stefan", "Leonie", "Jan",
                "Petra", "Niklas",
            ],
            &["Brandt", "Neumann", "Krüger", "Demir", "Richter", "Wagner", "Nowak", "Seidel"],
        ),
        _ => (
            &[
                "Dana", "Marcus", "Emily", "Carlos", "Aisha", "Tom", "Rachel", "Wei", "Jordan",
                "Nina",
            ],
            &["Walker", "Nguyen", "Patel", "Garcia", "Morgan", "Okafor", "Sullivan", "Cohen"],
        ),
    }
}
