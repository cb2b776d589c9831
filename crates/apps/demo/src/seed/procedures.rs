//! The sample procedures, which call the sample shop.

use std::collections::HashMap;

use auth::v1::{SecretPurpose, SetSecretRequest};
use client::Client;
use self_service::bots::v1::{BotField, FieldFormat, HttpMethod, Procedure, SetProcedureRequest};

use super::bots::ACCOUNT;
use crate::shop::{API_TOKEN, IDENTITY_KEY};

const SECRET: &str = "demo-shop";

fn by_language(texts: [&str; 4]) -> HashMap<String, String> {
    let languages = ["en", "de", "zh-Hans", "zh-Hant"].map(str::to_owned);
    languages.into_iter().zip(texts.map(str::to_owned)).collect()
}

/// Returns a procedure about one order. `examples` are separated by `|`.
fn about_order(name: &str, url: String, examples: &str) -> Procedure {
    let order = BotField {
        name: "order".to_owned(),
        label: "Order number".to_owned(),
        format: FieldFormat::Pattern.into(),
        pattern: "MT-[0-9]{4}".to_owned(),
        questions: by_language([
            "What is the order number? It looks like MT-1002.",
            "Wie lautet die Bestellnummer? Sie sieht aus wie MT-1002.",
            "请问订单号是多少？例如 MT-1002。",
            "請問訂單編號是多少？例如 MT-1002。",
        ]),
        ..BotField::default()
    };
    Procedure {
        name: name.to_owned(),
        enabled: true,
        accounts: vec![ACCOUNT.to_owned()],
        examples: examples.split('|').map(str::to_owned).collect(),
        fields: vec![order],
        url,
        secret_name: SECRET.to_owned(),
        allow_private_host: true,
        ..Procedure::default()
    }
}

fn track_parcel(order_url: &str) -> Procedure {
    let examples = "Where is my parcel?|Track my order|Has my order shipped?|Where is my order?|\
        Wo ist mein Paket?|Sendung verfolgen|我的包裹到哪了|查快递|订单发货了吗";
    Procedure {
        titles: by_language(["Track a parcel", "Paket verfolgen", "查询包裹", "查詢包裹"]),
        description: "Shows the status and the delivery address of a shop order.".to_owned(),
        replies: by_language([
            "Order {order} is {response.status.en}. Delivery address: {response.address}",
            "Bestellung {order}: {response.status.de}. Lieferadresse: {response.address}",
            "订单 {order}：{response.status.hans}。收货地址：{response.address}",
            "訂單 {order}：{response.status.hant}。收件地址：{response.address}",
        ]),
        ..about_order("track_parcel", order_url.to_owned(), examples)
    }
}

fn change_address(order_url: &str) -> Procedure {
    let examples = "Change my delivery address|Update the shipping address|Send it to another address|\
        Lieferadresse ändern|修改收货地址|改地址";
    let mut procedure = Procedure {
        titles: by_language([
            "Change the delivery address",
            "Lieferadresse ändern",
            "修改收货地址",
            "修改收件地址",
        ]),
        description: "Changes the address of a shop order that has not shipped.".to_owned(),
        method: HttpMethod::Put.into(),
        replies: by_language([
            "Order {order} now goes to {response.address}.",
            "Bestellung {order} geht jetzt an {response.address}.",
            "订单 {order} 将寄往：{response.address}",
            "訂單 {order} 將寄往：{response.address}",
        ]),
        ..about_order("change_address", format!("{order_url}/address"), examples)
    };
    procedure.fields.push(BotField {
        name: "address".to_owned(),
        label: "New address".to_owned(),
        questions: by_language([
            "What is the new address?",
            "Wie lautet die neue Adresse?",
            "请问新的收货地址是什么？",
            "請問新的收件地址是什麼？",
        ]),
        ..BotField::default()
    });
    procedure
}

fn cancel_order(order_url: &str) -> Procedure {
    let examples = "Cancel my order|I no longer want my order|Bestellung stornieren|取消订单";
    Procedure {
        titles: by_language(["Cancel an order", "Bestellung stornieren", "取消订单", "取消訂單"]),
        description: "Cancels a shop order that has not shipped.".to_owned(),
        method: HttpMethod::Post.into(),
        replies: by_language([
            "Order {order} is canceled.",
            "Bestellung {order} ist storniert.",
            "订单 {order} 已取消。",
            "訂單 {order} 已取消。",
        ]),
        ..about_order("cancel_order", format!("{order_url}/cancel"), examples)
    }
}

/// Stores the procedures, the shop's token, and the key with which the shop signs its customer in.
pub(crate) async fn store(admin: &Client, shop_url: &str) -> anyhow::Result<()> {
    let token = SetSecretRequest {
        name: SECRET.to_owned(),
        value: API_TOKEN.to_owned(),
        purpose: SecretPurpose::Bot.into(),
        endpoint_url: shop_url.to_owned(),
        ..Default::default()
    };
    admin.call(token).await?;
    let identity = SetSecretRequest {
        name: format!("identity-{ACCOUNT}"),
        value: IDENTITY_KEY.to_owned(),
        ..Default::default()
    };
    admin.call(identity).await?;
    let url = format!("{shop_url}/customers/{{customer.id}}/orders/{{order}}");
    for procedure in [track_parcel(&url), change_address(&url), cancel_order(&url)] {
        admin
            .call(SetProcedureRequest { procedure: Some(procedure), ..Default::default() })
            .await?;
    }
    Ok(())
}
