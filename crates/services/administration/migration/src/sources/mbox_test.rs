//! Tests for the reader of mailbox files.

use service_kit::portable::{Author, Thread};

use super::fake_test::{skipped, threads};
use super::mbox;
use crate::source::{Batch, Window};
use crate::v1::SkipReason;

const NOW_MS: u64 = 1_800_000_000_000;
const SEPARATOR: &str = "From 17@xxx Thu Jan  2 03:04:05 +0000 2020\n";
const QUESTION: &str = "From: Ann <ann@example.com>\nTo: help@shop.example\nSubject: Refund\n\
    Message-ID: <1@example.com>\nDate: Wed, 1 Jan 2020 00:00:00 +0000\n\n\
    Hello\n>From the start\n>>From a quote\n\nFrom Berlin\nPhone: 1";
const ANSWER: &str = "From: Grace <grace@shop.example>\nTo: ann@example.com\nSubject: Re: Refund\n\
    Message-ID: <2@shop.example>\nIn-Reply-To: <1@example.com>\nDate: yesterday\n\nDone";

fn file(mails: &[&str]) -> Vec<u8> {
    mails.iter().flat_map(|mail| format!("{SEPARATOR}{mail}\n\n").into_bytes()).collect()
}

/// Reads a file from `offset`, as it arrives in parts of `part_bytes`.
fn read_from(file: &[u8], mut offset: usize, part_bytes: usize) -> Result<Batch, String> {
    let mut all = Batch::default();
    let mut end = offset;
    while end < file.len() {
        end = file.len().min(end + part_bytes);
        let window =
            Window { bytes: &file[offset..end], offset: offset as u64, is_last: end == file.len() };
        let parsed = mbox::parse(window, &["@Shop.example".to_owned()], NOW_MS)?;
        all.items.extend(parsed.batch.items);
        all.skipped.extend(parsed.batch.skipped);
        offset += parsed.used_bytes;
    }
    Ok(all)
}

fn read(file: &[u8]) -> Batch {
    read_from(file, 0, file.len()).unwrap()
}

fn only_thread(mail: &str) -> Thread {
    let batch = read(&file(&[mail]));
    threads(&batch)[0].clone()
}

#[test]
fn answer_joins_its_question_in_any_order() {
    let batch = read(&file(&[ANSWER, QUESTION]));
    let parts = threads(&batch);
    assert_eq!((&parts[0].id, &parts[0].customer), (&parts[1].id, &parts[1].customer));
    assert_eq!(parts[0].messages[0].author, Author::Staff);
    assert_eq!(parts[1].messages[0].author, Author::Customer);
    assert_eq!(parts[1].messages[0].created_ms, 1_577_836_800_000);
}

#[test]
fn from_lines_in_a_body_are_unescaped_and_start_no_mail() {
    let text = "Hello\nFrom the start\n>From a quote\n\nFrom Berlin\nPhone: 1";
    assert_eq!(only_thread(QUESTION).messages[0].text, text);
}

#[test]
fn broken_date_is_replaced_by_that_of_the_separator() {
    assert_eq!(only_thread(ANSWER).messages[0].created_ms, 1_577_934_245_000);
}

#[test]
fn items_do_not_depend_on_the_parts_of_the_file() {
    let file = file(&[QUESTION, ANSWER, "Subject: no sender\n\nHi", QUESTION]);
    let whole = read(&file);
    assert_eq!(whole.items[0], whole.items[2], "a copy of a mail has the same ID");
    for part_bytes in [1, 7, 300] {
        assert_eq!(read_from(&file, 0, part_bytes).unwrap(), whole);
    }
}

#[test]
fn rest_of_a_skipped_mail_is_ignored() {
    let long = format!("{QUESTION}{}", "\nmore".repeat(3000));
    let batch = read_from(&file(&[&long, ANSWER]), 100, 5000).unwrap();
    assert_eq!((batch.items.len(), batch.skipped.len()), (1, 0));
}

#[test]
fn takeout_labels_become_tags_and_spam_is_listed() {
    let labels = "X-GM-THRID: 99\nX-Gmail-Labels: Inbox,Category Updates,\"A, B\",R\u{fc}ck\n";
    let thread = only_thread(&format!("{labels}{QUESTION}"));
    assert_eq!(thread.id, "mbox/99");
    assert_eq!(thread.tags, ["A, B", "Rück"]);
    let spam = read(&file(&[&format!("X-Gmail-Labels: Spam,Unread\n{QUESTION}")]));
    assert_eq!(skipped(&spam), [("byte 0", SkipReason::Unavailable)]);
}

#[test]
fn contact_form_belongs_to_the_address_in_reply_to() {
    let mail = "From: form@shop.example\nTo: help@shop.example\nReply-To: bob@example.com\n\nHi";
    let thread = only_thread(mail);
    assert_eq!(thread.customer.address, "bob@example.com");
    assert_eq!(thread.messages[0].author, Author::Customer);
}

#[test]
fn reads_thunderbird_files_with_legacy_charsets() {
    let file = b"From \r\nFrom: ann@example.com\r\n\
        Content-Type: text/plain; charset=gb2312\r\n\r\n\xc4\xe3\xba\xc3\r\n";
    assert_eq!(threads(&read(file))[0].messages[0].text, "你好");
}

#[test]
fn other_formats_are_refused() {
    assert!(read_from(b"PK\x03\x04 an archive", 0, 100).is_err());
}
