//! The demo's phone line, with a menu and opening hours. Without an Asterisk, it takes no calls.

use client::Client;
use voice::v1::step::Kind;
use voice::v1::{
    GetLineRequest, Line, Menu, MenuOption, Prompt, SetLineRequest, Step, UploadPromptRequest,
};

use super::channels::HOTLINE;

const ACCOUNT: &str = "phone-us";
const MENU: &str = "Topic";
const MENU_TEXT: &str = "For your account, press one. For travel, press two.";
/// [`MENU_TEXT`], read out by the Flite speech synthesizer.
const MENU_WAV: &[u8] = include_bytes!("phone_menu.wav");
/// The key, the label and the queue of each option.
const OPTIONS: [(&str, &str, &str); 2] =
    [("1", "Billing", "account-en"), ("2", "Travel", "travel-en")];

fn step(kind: Kind, target: &str) -> Option<Step> {
    Some(Step { kind: kind.into(), target: target.to_owned(), ..Step::default() })
}

/// Stores the line and its prompt.
pub async fn store(admin: &Client) -> anyhow::Result<()> {
    let audio_id = admin.call(UploadPromptRequest { wav: MENU_WAV.into() }).await?.audio_id;
    let options = OPTIONS.map(|(key, label, queue)| MenuOption {
        key: key.to_owned(),
        label: label.to_owned(),
        step: step(Kind::Queue, queue),
    });
    let menu = Menu {
        name: MENU.to_owned(),
        prompt: Some(Prompt { audio_id, text: MENU_TEXT.to_owned() }),
        options: options.into(),
        otherwise: None,
    };
    let current = admin.call(GetLineRequest { account: ACCOUNT.to_owned() }).await?;
    let current = current.line.unwrap_or_default();
    let line = Line {
        numbers: vec![HOTLINE.to_owned()],
        caller_id: HOTLINE.to_owned(),
        language: "en".to_owned(),
        hours: "hotline-us".to_owned(),
        open: step(Kind::Menu, MENU),
        menus: vec![menu],
        ..current.line.unwrap_or_default()
    };
    let request = SetLineRequest {
        request_id: String::new(),
        account: ACCOUNT.to_owned(),
        line: Some(line),
        revision: current.revision,
    };
    admin.call(request).await?;
    Ok(())
}
