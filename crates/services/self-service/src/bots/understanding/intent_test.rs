//! Tests for the intents, mostly on messages that are not among the training phrases.

use kit::wording::locales;

use crate::bots::understanding::intent::{self, Intent};

/// Asserts that each message has one of the `expected` intents, and lists those that do not.
fn assert_intents(expected: &[Option<Intent>], messages: &[&str]) {
    let messages = messages.iter().flat_map(|line| line.split('|'));
    let results = messages.map(|text| (text, intent::of(text)));
    let wrong = Vec::from_iter(results.filter(|(_, intent)| !expected.contains(intent)));
    assert!(wrong.is_empty(), "{wrong:?}");
}

#[test]
fn agreement_and_thanks_are_understood() {
    let messages = [
        "yes that helps|Perfect, thank you|Great, that's what I needed!|ok got it, thanks a lot|👍",
        "Awesome thanks|yep that worked|THANK YOU SO MUCH!",
        "that was helpful, bye|Thanks, that's clear",
        "好的，明白了，谢谢你|嗯嗯好的|了解，謝謝您|好的非常感谢",
        "Super, das hat mir geholfen, danke",
        "Perfecto, muchas gracias|Oui c'est parfait merci|Perfetto grazie mille|Entendi, valeu",
        "Да, спасибо, всё понятно|よくわかりました、ありがとう|네 알겠습니다 감사합니다",
        "ठीक है, बहुत शुक्रिया|تمام شكرا جزيلا",
    ];
    assert_intents(&[Some(Intent::Yes), Some(Intent::Thanks)], &messages);
}

#[test]
fn negation_outweighs_thanks() {
    let messages = [
        "no that didn't help, thanks|Thanks, but that did not work|no, thanks|not really helpful",
        "that's not what I wanted|👎|谢谢，但是没有帮助",
        "还是没有用|Danke, das hat leider nicht geholfen",
        "Gracias, pero no funciona|Merci, mais ça ne marche pas|Спасибо, но это не помогло",
    ];
    assert_intents(&[Some(Intent::No)], &messages);
}

#[test]
fn questions_about_the_customers_own_order_are_recognized() {
    let messages = [
        "Has my order shipped yet?|Hi, when is my package going to arrive?|Where's my order?",
        "I still haven't got my parcel|any updates on order MT-4711?|Did my package ship already?",
        "tracking number please|did you send it yet",
        "I am bob. Where is my order?|Could you check the status of my order please",
        "查詢訂單|我的包裹发货了没|我买的东西到哪了|Wo ist meine Bestellung?",
        "Wann kommt mein Paket?",
        "¿Dónde está mi paquete?|Ma commande est-elle expédiée ?|Когда придёт моя посылка?",
    ];
    assert_intents(&[Some(Intent::Orders)], &messages);
}

#[test]
fn requests_for_a_person_and_anger_are_recognized() {
    let persons = [
        "Agent please|can I SPEAK to someone?|I'd like to speak with a real human",
        "人工|請幫我轉人工",
        "Ich möchte bitte mit einem Menschen reden|Quiero hablar con una persona",
        "no, get me an agent|my order is MT-4711 and I need a human",
        "my booking is QWXZPL and I need a human|I need a human for MT-4711",
    ];
    assert_intents(&[Some(Intent::Person)], &persons);
    let anger = ["this is totally useless|WHERE IS MY REFUND!|So eine Scheiße|氣死我了"];
    assert_intents(&[Some(Intent::Anger)], &anger);
}

#[test]
fn other_questions_have_no_intent() {
    let messages = [
        "How long does shipping take?|How long does delivery to Spain usually take?|一般多久能送到",
        "Can I cancel my order?|I'd like to change the address on my order",
        "Wie lange dauert ein Versand?",
        "thanks, but how do I change my seat?|thanks but how do i pay",
        "Great. And my visa?|yes and pets",
        "好的，那怎么退货|谢谢，运费多少|Danke, und was kostet ein Koffer?|麻烦帮我改下地址谢谢",
        "How much is it per person?|My travel agent booked it|人工智能是什么|No seat left?",
        "I don't need a human, how do I change my flight?",
        "Can I transfer my ticket to another person?|the hours of sales and customer service",
        "How long is the wait?|one more question, how do I pay?|I would like 4 seats",
        "ABCDEFGHJKLM12|qwerty|yes 12345|My suitcase|My visa is lost|My visa was refused|Ann Lee",
    ];
    assert_intents(&[None], &messages);
}

#[test]
fn labels_of_choices_are_understood_in_every_language() {
    for language in locales::languages() {
        let label = |key| [locales::text(language, key)];
        assert_intents(&[Some(Intent::Person)], &label("server.bots.person"));
        assert_intents(&[Some(Intent::Orders)], &label("server.bots.myOrders"));
        assert_intents(&[Some(Intent::No)], &label("server.bots.reject"));
        assert_intents(&[Some(Intent::Yes), Some(Intent::Thanks)], &label("server.bots.accept"));
    }
}

#[test]
fn pauses_and_announced_questions_are_recognized() {
    let messages = [
        "one moment please|ok let me check|yes, one more question|Thanks! I have another question",
        "好的，稍等|好的我还有个问题|Einen Moment bitte|un momento por favor|잠시만요",
    ];
    assert_intents(&[Some(Intent::Wait)], &messages);
}

#[test]
fn positions_are_understood_only_on_their_own() {
    let texts = "the first one|第二个|option 3 please|die zweite|the last one";
    let positions = Vec::from_iter(texts.split('|').map(|text| intent::position(text, 3)));
    assert_eq!(positions, [0, 1, 2, 1, 2].map(Some));
    for text in "one second|first class|not the first one|the first or the second|third".split('|')
    {
        assert_eq!(intent::position(text, 2), None, "{text}");
    }
}

#[test]
fn only_a_plain_yes_confirms() {
    let plain = "Yes|yes please!|Yes, that's correct. Thanks|OK go ahead|確認|好的，谢谢|Ja, bitte|\
        Sí, por favor|はい、お願いします|네|نعم، شكرًا|जी हाँ|Да, всё верно";
    for text in plain.split('|') {
        assert!(intent::is_confirmation(text), "{text}");
    }
    let others = "|yes?|yes, but tomorrow|yes 12|thanks|\
        please|no|yes no|not correct|yes 👎|don't do it|\
        yes\nwait|ok cancel|yeah right|不确认|不是|\
        是吗|好的，但是|对不对|да нет|ja, aber|please confirm";
    for text in others.split('|') {
        assert!(!intent::is_confirmation(text), "{text}");
    }
}

#[test]
fn short_calls_for_a_person_are_recognized() {
    let calls = ["agent pls|A-1234 agent pls|human plz|need a real person asap|快点转人工"];
    assert_intents(&[Some(Intent::Person)], &calls);
    assert_intents(&[None], &["travel agent fees pls|refund pls"]);
}

#[test]
fn giving_up_is_neither_thanks_nor_a_request_for_another_answer() {
    let messages = ["forget it, bye|thanks anyway|ok nvm|Ugh, I give up. Goodbye|算了，再见"];
    assert_intents(&[Some(Intent::Leaving)], &messages);
    assert_intents(&[None], &["never mind, how do I pay?"]);
}

#[test]
fn keeping_things_as_they_are_withdraws_a_request() {
    let withdrawals = "actually keep the old address|no, just leave it as it is|I'll keep my order|\
        ok don't change anything, thanks|forget it, bye|还是不改了";
    for text in withdrawals.split('|') {
        assert!(intent::is_withdrawal(text), "{text}");
    }
    let others = "leave it at the gate|keep it cold|can I keep the old address?|yes|\
        keep the old address but change the date|use the old mill 4";
    for text in others.split('|') {
        assert!(!intent::is_withdrawal(text), "{text}");
    }
}

#[test]
fn request_for_a_person_is_recognized_among_other_words_and_with_a_slip() {
    let requests = [
        "idk just get me a person|i dont know i want a human|agnet|can i speak to somone pls",
        "look mate i only wanna talk to a real persn about this|I already asked for a human",
        "I want some person to answer my query|0\nidk|我不知道啊帮我转人工吧|订单号忘了找客服",
    ];
    assert_intents(&[Some(Intent::Person)], &requests);
    let others = "I need a person to sign for it|do I need an agent code|\
        I don't want an agent|不用给我转人工|我要人工智能的课程";
    for text in others.split('|') {
        assert_ne!(intent::of(text), Some(Intent::Person), "{text}");
    }
}

#[test]
fn polite_line_or_refusal_that_names_the_staff_does_not_ask_for_them() {
    let messages = "Hi support team, how do I pay?|Hello customer service,\nmy lamp is broken|\
        Hi, can someone help me? How do I pay?|can I cancel without having to speak to someone|\
        I do not want to talk to a human|I'd rather not talk to a person|我不想转人工";
    assert_intents(&[None], &[messages]);
    let requests = "hi, customer service please|hi agent, my lamp is broken|\
        why can I not talk to a human|怎么还不转人工|I need a human to look at this";
    assert_intents(&[Some(Intent::Person)], &[requests]);
}
