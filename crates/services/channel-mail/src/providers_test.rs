//! Tests of the adapter against the limits, delays and refusals of hosted providers. The replies are
//! from the providers' documentation and from public reports.

use std::time::Duration;

use channel_adapter::Retry::{After, Backoff, Never};
use channel_adapter::{Cause, Options, Retry, Scope, Subject};
use futures::future::join_all;
use service_testkit::fake_mail::{HANG_UP, Limits};
use tokio::io::AsyncWriteExt as _;
use tokio::time::{Instant, sleep, timeout};

use crate::MailClient;
use crate::adapter_test::{BASE, build, deliver, poll, reply, serve, start};

const END_OF_DATA: &str = "\n.\n";
const HALF_MINUTE: Retry = After(Duration::from_secs(30));
const MINUTE: Retry = After(Duration::from_secs(60));
const QUARTER_HOUR: Retry = After(Duration::from_secs(900));

/// A part of a command, the server's reply to it, and what that means.
type Refusal = (&'static str, &'static str, Cause, Retry);

#[rustfmt::skip]
const SMTP_ACCOUNT_REFUSALS: &[Refusal] = &[
    // Gmail
    ("AUTH", "534-5.7.9 Application-specific password required. Go to\r\n534 5.7.9 https://support.google.com/mail/?p=InvalidSecondFactor", Cause::AppPasswordRequired, Never),
    ("AUTH", "534 5.7.9 Please log in with your web browser and then try again.", Cause::SignInBlocked, Never),
    ("AUTH", "534 5.7.14 Please log in via your web browser and then try again.", Cause::SignInBlocked, Never),
    ("AUTH", "535 5.7.8 Username and Password not accepted.", Cause::Credentials, Never),
    ("AUTH", "454 4.7.0 Too many login attempts, please try again later.", Cause::RateLimit, After(Duration::from_secs(120))),
    ("AUTH", "454 4.7.0 Cannot authenticate due to a temporary system problem.", Cause::ProviderFault, Backoff),
    ("EHLO", "421 4.7.0 Try again later, closing connection. (EHLO)", Cause::RateLimit, MINUTE),
    ("MAIL", "550 5.4.5 Daily user sending quota exceeded.", Cause::Quota, QUARTER_HOUR),
    ("RCPT", "550 5.4.5 Daily user sending limit exceeded.", Cause::Quota, QUARTER_HOUR),
    (END_OF_DATA, "550 5.7.1 Daily SMTP relay limit exceeded for customer.", Cause::Quota, QUARTER_HOUR),
    // Exchange Online
    ("AUTH", "535 5.7.139 Authentication unsuccessful, SmtpClientAuthentication is disabled for the Tenant.", Cause::SignInDisabled, Never),
    ("AUTH", "535 5.7.139 Authentication unsuccessful, basic authentication is disabled.", Cause::OauthRequired, Never),
    ("AUTH", "535 5.7.139 Authentication unsuccessful, user is locked by your organization's security defaults policy.", Cause::SignInBlocked, Never),
    ("AUTH", "535 5.7.139 Authentication unsuccessful, the user credentials were incorrect.", Cause::Credentials, Never),
    (END_OF_DATA, "432 4.3.2 STOREDRV.ClientSubmit; sender thread limit exceeded", Cause::RateLimit, After(Duration::from_secs(1))),
    ("MAIL", "421 4.4.2 Message submission rate for this client has exceeded the configured limit", Cause::RateLimit, MINUTE),
    (END_OF_DATA, "554 5.2.0 STOREDRV.Submission.Exception:SubmissionQuotaExceededException", Cause::Quota, QUARTER_HOUR),
    (END_OF_DATA, "554 5.2.2 mailbox full; STOREDRV.Submission.Exception:QuotaExceededException", Cause::MailboxFull, QUARTER_HOUR),
    (END_OF_DATA, "554 5.2.252 SendAsDenied; a@acme.test not allowed to send as b@acme.test", Cause::NotPermitted, Never),
    (END_OF_DATA, "550 5.7.60 SMTP; Client does not have permissions to send as this sender", Cause::NotPermitted, Never),
    (END_OF_DATA, "550 5.1.8 Access denied, bad outbound sender", Cause::Suspended, Never),
    ("RCPT", "550 5.7.708 Access denied, traffic not accepted from this IP", Cause::Suspended, Never),
    ("RCPT", "451 4.7.500 Server busy. Please try again later", Cause::RateLimit, MINUTE),
    // NetEase, QQ and Aliyun
    ("MAIL", "451 MI:SFQ 163 smtp3", Cause::RateLimit, QUARTER_HOUR),
    ("RCPT", "550 RP:TRC 163 smtp3", Cause::Quota, QUARTER_HOUR),
    ("AUTH", "550 User has no permission", Cause::SignInDisabled, Never),
    ("AUTH", "535 Login fail. Account is abnormal, service is not open, login frequency limited", Cause::AppPasswordRequired, Never),
    (END_OF_DATA, "550 Sender frequency limited", Cause::RateLimit, MINUTE),
    ("AUTH", "526 Authentication failure[0]", Cause::Credentials, Never),
    // Zoho, Fastmail, IONOS, Amazon SES and Postfix
    (END_OF_DATA, "550 5.4.6 Unusual sending activity detected.", Cause::Suspended, Never),
    (END_OF_DATA, "551 5.7.1 Not authorised to send from this header address", Cause::NotPermitted, Never),
    ("RCPT", "450-Requested mail action not taken: mailbox unavailable\r\n450 Mail send limit exceeded.", Cause::Quota, QUARTER_HOUR),
    (END_OF_DATA, "454 Throttling failure: Daily message quota exceeded.", Cause::Quota, QUARTER_HOUR),
    ("RCPT", "553 5.7.1 <help@acme.test>: Sender address rejected: not owned by user", Cause::NotPermitted, Never),
    ("RCPT", "554 5.7.1 Service unavailable; Client host blocked using zen.spamhaus.org", Cause::AddressBlocked, Backoff),
    // Unknown replies
    ("RCPT", "550 5.4.6 Sender Hourly Quota Exceeded", Cause::Quota, QUARTER_HOUR),
    ("EHLO", "554 go away", Cause::AddressBlocked, Backoff),
    ("AUTH", "535 hunter2 is wrong", Cause::Credentials, Never),
    ("MAIL", "550 no", Cause::NotPermitted, Never),
    ("RCPT", "421 shutting down", Cause::ProviderFault, Backoff),
    ("RCPT", "530 sign in first", Cause::Credentials, Never),
    ("RCPT", "garbage", Cause::ProviderFault, Backoff),
    ("RCPT", "", Cause::Unreachable, Backoff),
];

#[rustfmt::skip]
const SMTP_MAIL_REFUSALS: &[Refusal] = &[
    ("RCPT", "450 4.2.0 Greylisted", Cause::Recipient, MINUTE),
    ("RCPT", "450 4.2.1 The user you are trying to contact is receiving mail too quickly.", Cause::Recipient, MINUTE),
    ("RCPT", "452 4.5.3 Too many recipients. Read about Google's sending limits.", Cause::Recipient, MINUTE),
    ("RCPT", "552 5.2.2 The email account that you tried to reach is over quota.", Cause::Recipient, Never),
    ("RCPT", "550 5.2.1 The account is disabled", Cause::Recipient, Never),
    ("RCPT", "550 5.1.1 <sendasdenied@example.org> is unknown at 10.5.4.5", Cause::Recipient, Never),
    ("RCPT", "550 5.1.1 Recipient address rejected: host mx.example.org said: 550 daily limit", Cause::Recipient, Never),
    ("MAIL", "552 5.3.4 Message size exceeds fixed limit", Cause::TooLarge, Never),
    (END_OF_DATA, "554 DT:SPM 163 smtp3", Cause::Rejected, Never),
    (END_OF_DATA, "451 DT:SPM 163 smtp3, please try again", Cause::Rejected, MINUTE),
];

#[rustfmt::skip]
const IMAP_REFUSALS: &[Refusal] = &[
    ("LOGIN", "NO [AUTHENTICATIONFAILED] hunter2 is invalid (Failure)", Cause::Credentials, Never),
    ("LOGIN", "NO [ALERT] Application-specific password required", Cause::AppPasswordRequired, Never),
    ("LOGIN", "NO [ALERT] Too many simultaneous connections. (Failure)", Cause::RateLimit, MINUTE),
    ("LOGIN", "NO [ALERT] You are yet to enable IMAP for your account.", Cause::SignInDisabled, Never),
    ("LOGIN", "NO [UNAVAILABLE] Temporary authentication failure.", Cause::ProviderFault, HALF_MINUTE),
    ("SELECT", "BAD User is authenticated but not connected.", Cause::NotPermitted, HALF_MINUTE),
    ("SELECT", "NO SELECT Unsafe Login. Please contact support for help", Cause::SignInBlocked, Never),
    ("SELECT", "NO [NONEXISTENT] Unknown Mailbox", Cause::NotPermitted, Never),
    ("SEARCH", "BAD Request is throttled. Suggested Backoff Time: 299961 milliseconds", Cause::RateLimit, After(Duration::from_millis(299_961))),
    ("FETCH", "NO [THROTTLED] Try later", Cause::RateLimit, MINUTE),
    ("FETCH", "* BYE [OVERQUOTA] Account exceeded command or bandwidth limits.", Cause::Quota, QUARTER_HOUR),
];

#[tokio::test(start_paused = true)]
async fn smtp_refusal_concerns_the_account_or_the_mail_and_keeps_its_words() {
    for (scope, refusals) in
        [(Scope::Account, SMTP_ACCOUNT_REFUSALS), (Scope::Message, SMTP_MAIL_REFUSALS)]
    {
        for &(command, text, cause, retry) in refusals {
            let (servers, adapter) = start(&[]).await;
            servers.state().refusal = Some((command, text));
            let error = adapter.send(&reply()).await.unwrap_err();
            assert_eq!((error.scope, error.cause, error.retry), (scope, cause, retry), "{text}");
            let last_word = text.rsplit_once(' ').map(|(_, word)| word);
            let last_word = last_word.filter(|word| !word.contains('@')).unwrap_or_default();
            assert!(error.words().ends_with(last_word), "{error}");
            assert!(!error.to_string().contains("hunter2"), "{error}");
            assert_eq!(servers.state().connections, 1, "{text}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn imap_refusal_is_understood_and_keeps_its_words() {
    for &(command, text, cause, retry) in IMAP_REFUSALS {
        let (servers, adapter) = start(&[]).await;
        deliver(&servers, "waiting", false);
        servers.state().refusal = Some((command, text));
        let error = adapter.poll("").await.unwrap_err();
        assert_eq!(
            (error.scope, error.cause, error.retry),
            (Scope::Account, cause, retry),
            "{text}"
        );
        assert!(error.words().ends_with(text.rsplit(' ').next().unwrap()), "{error}");
        assert!(!error.to_string().contains("hunter2"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn reply_in_gbk_is_read() {
    let env = platform::memory::env(1);
    let mut listener = env.network.listen(([127, 0, 0, 1], 587).into()).await.unwrap();
    let adapter = build(&env, &[]).await.unwrap();
    let server = async {
        let (mut connection, _) = listener.accept().await.unwrap();
        let dialog = b"220 qq\r\n250-qq\r\n250 AUTH=LOGIN\r\n334 \r\n334 \r\n\
            535 Error: \xc7\xeb\xca\xb9\xd3\xc3\xca\xda\xc8\xa8\xc2\xeb\xb5\xc7\xc2\xbc\xa1\xa3\r\n";
        connection.write_all(dialog).await.unwrap();
        connection
    };
    let message = reply();
    let error = tokio::join!(adapter.send(&message), server).0.unwrap_err();
    assert_eq!(
        (error.cause, error.words()),
        (Cause::AppPasswordRequired, "Error: 请使用授权码登录。")
    );
}

#[tokio::test(start_paused = true)]
async fn mail_is_read_despite_malformed_responses() {
    let nested = "(".repeat(100_000) + &")".repeat(100_000);
    let nested = format!("* 2 FETCH (RFC822 {{1}}\r\na BODYSTRUCTURE {nested})\r\n");
    let date = r#""01-Jan-2026 00:00:00 +0000""#;
    for (after_code, date, unsolicited) in [
        ("成功", date, ""),
        ("", "NIL", ""),
        ("", "nil", ""),
        ("", date, "* METADATA \"\" (/shared/comment {1}\r\né)\r\n"),
        ("", date, nested.as_str()),
    ] {
        let env = platform::memory::env(1);
        let mut listener = env.network.listen(([127, 0, 0, 1], 143).into()).await.unwrap();
        let adapter = build(&env, &[]).await.unwrap();
        let mail = "From: ann@example.org\r\n\r\nINTERNALDATE NIL (((((((((((((((((( é";
        let dialog = format!(
            "* OK\r\nA1 OK\r\nA2 OK\r\n* 1 EXISTS\r\n* OK [UIDVALIDITY 1]{after_code}\r\n\
             * OK [UIDNEXT 2]\r\nA3 OK\r\nA4 BAD\r\n{unsolicited}\
             * 1 FETCH (UID 1 FLAGS () INTERNALDATE {date})\r\nA5 OK\r\n\
             * 2 FETCH (FLAGS (\"odd))\r\n* 1 FETCH (UID 1 BODY[]<0> {{{}}}\r\n{mail})\r\nA6 OK\r\n",
            mail.len()
        );
        let server = async {
            let (mut connection, _) = listener.accept().await.unwrap();
            connection.write_all(dialog.as_bytes()).await.unwrap();
            connection
        };
        let mut cursor = String::new();
        let texts = tokio::join!(poll(&adapter, &mut cursor), server).0;
        assert_eq!(texts, ["INTERNALDATE NIL (((((((((((((((((( é"]);
    }
}

#[tokio::test(start_paused = true)]
async fn listing_fails_if_a_malformed_response_hides_a_uid() {
    let env = platform::memory::env(1);
    let mut listener = env.network.listen(([127, 0, 0, 1], 143).into()).await.unwrap();
    let adapter = build(&env, &[]).await.unwrap();
    let server = async {
        let (mut connection, _) = listener.accept().await.unwrap();
        let dialog = b"* OK\r\nA1 OK\r\nA2 OK\r\n* 2 EXISTS\r\n* OK [UIDVALIDITY 1]\r\n\
            * OK [UIDNEXT 3]\r\nA3 OK\r\nA4 BAD\r\n\
            * 1 FETCH (FLAGS (\"odd) UID 1)\r\n* 2 FETCH (FLAGS () UID 2)\r\nA5 OK\r\n\
            * 2 FETCH (UID 2 BODY[]<0> {1}\r\na)\r\nA6 OK\r\n";
        connection.write_all(dialog).await.unwrap();
        connection
    };
    let error = tokio::join!(adapter.poll(""), server).0.unwrap_err();
    assert!(error.summary().contains("malformed"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn refused_relaying_concerns_the_account_only_without_a_sign_in() {
    for (smtp_auth, scope) in [("true", Scope::Message), ("false", Scope::Account)] {
        let (servers, adapter) = start(&[("smtp_auth", smtp_auth)]).await;
        servers.state().refusal = Some(("RCPT", "554 5.7.1 Relay access denied"));
        assert_eq!(adapter.send(&reply()).await.unwrap_err().scope, scope);
    }
}

#[tokio::test(start_paused = true)]
async fn recipient_cannot_stop_the_account_with_their_address() {
    let (servers, adapter) = start(&[]).await;
    servers.state().refusal = Some(("RCPT", "550 unknown domain sendasdenied.example"));
    let mut message = reply();
    message.recipient = "eve@sendasdenied.example".into();
    assert!(adapter.send(&message).await.unwrap_err().is_final());
}

#[tokio::test(start_paused = true)]
async fn mail_that_is_refused_before_its_end_is_no_outage() {
    let env = platform::memory::env(1);
    let mut listener = env.network.listen(([127, 0, 0, 1], 587).into()).await.unwrap();
    let adapter = build(&env, &[("smtp_auth", "false")]).await.unwrap();
    let server = async {
        let (mut connection, _) = listener.accept().await.unwrap();
        let dialog = b"220 a\r\n250 a\r\n250 a\r\n250 a\r\n354 a\r\n552 5.3.4 too big\r\n";
        connection.write_all(dialog).await.unwrap();
        sleep(Duration::from_secs(1)).await;
    };
    let mut message = reply();
    message.text = "word\n".repeat(40_000);
    assert_eq!(tokio::join!(adapter.send(&message), server).0.unwrap_err().cause, Cause::TooLarge);
}

#[tokio::test(start_paused = true)]
async fn probe_of_a_refused_mailbox_signs_in_once() {
    for refusal in [("LOGIN", "NO wrong"), ("SELECT", "NO try again"), ("AUTH", "535 wrong")] {
        let (servers, adapter) = start(&[]).await;
        servers.state().refusal = Some(refusal);
        adapter.probe().await.unwrap_err();
        sleep(Duration::from_secs(1)).await;
        servers.state().sign_ins = 0;
        adapter.probe().await.unwrap_err();
        assert_eq!(servers.state().sign_ins, 1, "{refusal:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn hanging_up_is_a_refusal_only_once_it_costs_a_sign_in() {
    for (command, retry) in
        [("LOGIN", HALF_MINUTE), ("SELECT", HALF_MINUTE), ("AUTH", HALF_MINUTE), ("EHLO", Backoff)]
    {
        let (servers, adapter) = start(&[]).await;
        servers.state().refusal = Some((command, HANG_UP));
        assert_eq!(adapter.probe().await.unwrap_err().retry, retry, "{command}");
    }
}

#[tokio::test(start_paused = true)]
async fn repeated_number_of_mails_does_not_end_the_wait() {
    let (servers, adapter) = start(&[]).await;
    deliver(&servers, "old", true);
    let mut cursor = String::new();
    poll(&adapter, &mut cursor).await;
    servers.state().refusal = Some(("IDLE", "* 1 EXISTS\r\n+ idling\r\n* 1 EXISTS"));
    assert!(timeout(Duration::from_secs(15), adapter.poll(&cursor)).await.is_err());
    assert!(!servers.has_received("DONE"));
}

#[tokio::test(start_paused = true)]
async fn refused_alias_delays_only_its_own_mail() {
    let (servers, adapter) = start(&[]).await;
    servers.state().refusal = Some((END_OF_DATA, "554 5.2.252 SendAsDenied"));
    let mut message = reply();
    message.mail.alias = "billing@acme.test".into();
    let error = adapter.send(&message).await.unwrap_err();
    assert_eq!((error.scope, error.retry), (Scope::Message, QUARTER_HOUR));
}

#[tokio::test(start_paused = true)]
async fn idle_day_takes_one_sign_in_for_each_session_that_the_server_ends() {
    for (lacks_idle, hours) in [(false, 24), (true, 2)] {
        let (servers, adapter) = start(&[]).await;
        servers.state().limits = Limits::exchange();
        servers.state().lacks_idle = lacks_idle;
        let end = Instant::now() + Duration::from_secs(hours * 3_600 - 60);
        let mut cursor = String::new();
        while Instant::now() < end {
            assert!(poll(&adapter, &mut cursor).await.is_empty());
        }
        assert_eq!(servers.state().sign_ins as u64, hours);
    }
}

#[tokio::test(start_paused = true)]
async fn short_sessions_delay_mail_but_keep_the_sign_ins_of_a_day_below_300() {
    let (servers, adapter) = start(&[]).await;
    servers.state().limits.session_time_max = Some(Duration::from_secs(45));
    let end = Instant::now() + Duration::from_secs(24 * 3_600);
    let mut cursor = String::new();
    while Instant::now() < end {
        poll(&adapter, &mut cursor).await;
    }
    assert!(servers.state().sign_ins < 260, "{}", servers.state().sign_ins);
    deliver(&servers, "new", false);
    while poll(&adapter, &mut cursor).await.is_empty() {
        assert!(end.elapsed() < Duration::from_secs(400));
    }
}

#[tokio::test(start_paused = true)]
async fn mail_is_found_if_the_server_shows_it_only_after_select() {
    let (servers, adapter) = start(&[]).await;
    servers.state().limits.hides_new_mail = true;
    let mut cursor = String::new();
    poll(&adapter, &mut cursor).await;
    let delivered = Instant::now();
    deliver(&servers, "new", false);
    while poll(&adapter, &mut cursor).await.is_empty() {
        assert!(delivered.elapsed() < Duration::from_secs(90));
    }
    assert_eq!(servers.state().sign_ins, 1);
}

#[tokio::test(start_paused = true)]
async fn canceled_polls_and_throttling_keep_the_session() {
    let (servers, adapter) = start(&[]).await;
    let mut cursor = String::new();
    poll(&adapter, &mut cursor).await;
    for _ in 0..3 {
        assert!(timeout(Duration::from_secs(1), adapter.poll(&cursor)).await.is_err());
    }
    deliver(&servers, "new", false);
    servers.state().refusal = Some(("FETCH", "NO [THROTTLED] Try later"));
    for _ in 0..2 {
        assert!(adapter.poll(&cursor).await.unwrap_err().is_throttling());
        sleep(Duration::from_secs(700)).await;
    }
    servers.state().refusal = None;
    assert_eq!(poll(&adapter, &mut cursor).await, ["new"]);
    assert_eq!(servers.state().sign_ins, 1);
}

#[tokio::test(start_paused = true)]
async fn poll_notices_a_silent_server_within_a_minute() {
    let (servers, adapter) = start(&[]).await;
    let mut cursor = String::new();
    poll(&adapter, &mut cursor).await;
    let started = Instant::now();
    let freeze = async {
        sleep(Duration::from_secs(1)).await;
        servers.state().refusal = Some(("\n", ""));
    };
    assert!(tokio::join!(adapter.poll(&cursor), freeze).0.unwrap_err().is_outage());
    assert_eq!(started.elapsed().as_secs(), 50);
}

#[tokio::test(start_paused = true)]
async fn empty_mailbox_tells_a_refused_search_from_an_expired_session() {
    let (servers, adapter) = start(&[]).await;
    servers.state().refusal = Some((" UID ", "BAD invalid message set"));
    let mut cursor = String::new();
    poll(&adapter, &mut cursor).await;
    servers.state().refusal = Some(("\nA", "BAD not signed in"));
    assert!(adapter.poll(&cursor).await.is_err());
    assert_eq!(servers.state().sign_ins, 2);
}

#[tokio::test(start_paused = true)]
async fn server_that_does_not_answer_idle_is_checked_without_it() {
    let (servers, adapter) = start(&[]).await;
    servers.state().refusal = Some(("IDLE", ""));
    let mut cursor = String::new();
    for _ in 0..10 {
        poll(&adapter, &mut cursor).await;
    }
    assert_eq!(servers.state().sign_ins, 2);
}

#[tokio::test(start_paused = true)]
async fn probe_uses_the_open_connections_but_a_check_signs_in() {
    let (servers, adapter) = start(&[]).await;
    poll(&adapter, &mut String::new()).await;
    adapter.send(&reply()).await.unwrap();
    adapter.probe().await.unwrap();
    assert_eq!(servers.state().sign_ins, 2);
    servers.state().refusal = Some(("LOGIN", "NO wrong"));
    let checks = adapter.check(&[]).await;
    let passed = checks.iter().map(|check| (check.subject, check.result == Some(Ok(()))));
    assert_eq!(Vec::from_iter(passed), [(Subject::Sending, true), (Subject::Polling, false)]);
    assert_eq!(servers.state().sign_ins, 4);
}

#[tokio::test(start_paused = true)]
async fn probe_does_not_wait_for_slow_mails() {
    let (servers, adapter) = start(&[]).await;
    servers.state().limits.submission_delay = Duration::from_secs(30);
    let message = reply();
    let probe = async {
        sleep(Duration::from_secs(1)).await;
        timeout(Duration::from_secs(1), adapter.probe()).await
    };
    let sends = join_all((0..3).map(|_| adapter.send(&message)));
    assert_eq!(tokio::join!(sends, probe).1, Ok(Ok(())));
}

#[tokio::test(start_paused = true)]
async fn thirty_replies_share_three_connections_that_close_after_a_minute() {
    let (servers, adapter) = start(&[]).await;
    servers.state().limits = Limits::exchange();
    let message = reply();
    let started = Instant::now();
    let results = join_all((0..30).map(|_| adapter.send(&message))).await;
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    assert_eq!(started.elapsed().as_secs(), 6);
    let counts = || {
        let state = servers.state();
        (state.sent, state.sign_ins, state.senders)
    };
    assert_eq!(counts(), (30, 3, 3));
    sleep(Duration::from_secs(61)).await;
    assert_eq!(counts(), (30, 3, 0));
}

#[tokio::test(start_paused = true)]
async fn connection_that_the_server_has_ended_causes_no_failure_and_no_duplicate() {
    let timeout = Limits { idle_time_max: Some(Duration::from_secs(5)), ..Limits::default() };
    let one_mail = Limits { connection_mails_max: Some(1), ..Limits::default() };
    for (limits, refusal) in
        [(timeout, None), (one_mail, None), (Limits::default(), Some(("RSET", "")))]
    {
        let (servers, adapter) = start(&[]).await;
        servers.state().limits = limits;
        servers.state().refusal = refusal;
        for _ in 0..3 {
            adapter.send(&reply()).await.unwrap();
            sleep(Duration::from_secs(10)).await;
        }
        let state = servers.state();
        assert_eq!((state.sent, state.sign_ins), (3, 3));
    }
}

#[tokio::test(start_paused = true)]
async fn replies_to_an_envelope_that_was_sent_ahead_are_not_taken_for_the_next_mail() {
    let (servers, adapter) = start(&[]).await;
    adapter.send(&reply()).await.unwrap();
    let count =
        |verb: &str| servers.state().received.iter().filter(|line| line.starts_with(verb)).count();

    servers.state().refusal = Some(("MAIL", "552 5.3.4 Message size exceeds fixed limit"));
    assert!(adapter.send(&reply()).await.unwrap_err().is_final());
    sleep(Duration::from_secs(1)).await;
    assert_eq!((count("RCPT"), count("DATA")), (2, 1));

    servers.state().refusal = Some(("RCPT", "550 5.1.1 No such user"));
    assert_eq!(adapter.send(&reply()).await.unwrap_err().cause, Cause::Recipient);

    servers.state().refusal = None;
    adapter.send(&reply()).await.unwrap();
    let state = servers.state();
    assert_eq!((state.sent, state.sign_ins), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn mail_without_an_answer_is_handed_over_three_times_at_most() {
    let (servers, adapter) = start(&[]).await;
    adapter.send(&reply()).await.unwrap();
    servers.state().refusal = Some((END_OF_DATA, "garbage"));
    assert_eq!(adapter.send(&reply()).await.unwrap_err().retry, Backoff);
    let copies = || servers.state().received.iter().filter(|line| *line == "DATA").count() - 1;
    assert_eq!(copies(), 1);
    assert_eq!(adapter.send(&reply()).await.unwrap_err().retry, After(Duration::from_secs(300)));
    servers.state().refusal = Some((END_OF_DATA, ""));
    assert!(timeout(Duration::from_secs(120), adapter.send(&reply())).await.is_err());
    assert!(adapter.send(&reply()).await.unwrap_err().is_final());
    assert_eq!(copies(), 3);
}

#[tokio::test(start_paused = true)]
async fn daily_quota_refuses_the_account_without_further_sign_ins() {
    let (servers, adapter) = start(&[]).await;
    servers.state().limits = Limits::gmail();
    servers.state().sent = 499;
    adapter.send(&reply()).await.unwrap();
    for _ in 0..3 {
        let error = adapter.send(&reply()).await.unwrap_err();
        assert!(error.is_account_refusal() && error.code() == "550 5.4.5", "{error}");
        assert!(error.words().contains("on Gmail sending limits"), "{error}");
    }
    assert_eq!(servers.state().sign_ins, 1);
}

#[tokio::test(start_paused = true)]
async fn only_exchange_has_a_known_rate() {
    let env = platform::memory::env(1);
    for (host, expected) in [("smtp.office365.com", Some(30)), ("smtp.gmail.com", None)] {
        let adapter = build(&env, &[("smtp_host", host), ("smtp_security", "tls")]).await.unwrap();
        assert_eq!(adapter.capabilities().send_limits.rate_max.map(|(count, _)| count), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn mailbox_is_tested_and_read_without_the_commands_that_providers_lack() {
    for refusal in [
        ("SUBJECT", "OK done"),
        ("SUBJECT", "BAD invalid command or parameters"),
        ("SEARCH", "OK done"),
        ("SEARCH", "BAD invalid command or parameters"),
        ("[HEADER]", "BAD invalid command or parameters"),
        ("<0.", "BAD invalid command or parameters"),
        ("IDLE", "BAD invalid command or parameters"),
    ] {
        let env = platform::memory::env(1);
        let servers = serve(&env).await;
        servers.state().limits = Limits::netease();
        servers.state().refusal = Some(refusal);
        deliver(&servers, "seen", true);
        deliver(&servers, "unseen", false);
        let options = Options::new(crate::SPEC.options, BASE).unwrap().with_private_host(true);
        let client = MailClient::new(&options, &env, "").await.unwrap();
        assert_eq!(client.inspect().await.unwrap().unread_count, 1, "{refusal:?}");
        assert_eq!(client.find_test("0a1b2c3d").await, Ok(None));

        let adapter = build(&env, &[]).await.unwrap();
        let mut cursor = String::new();
        assert_eq!(poll(&adapter, &mut cursor).await, ["unseen"], "{refusal:?}");
        assert!(poll(&adapter, &mut cursor).await.is_empty());
        assert!(poll(&adapter, &mut cursor).await.is_empty());
        servers.deliver("From: help@acme.test\r\nSubject: Test 0a1b2c3d\r\n\r\nHi".into(), false);
        deliver(&servers, "later", false);
        assert!(client.find_test("0a1b2c3d").await.unwrap().is_some(), "{refusal:?}");
        assert_eq!(poll(&adapter, &mut cursor).await, ["Hi", "later"], "{refusal:?}");
        assert!(servers.state().mails[1].is_seen, "{refusal:?}");
    }
}
