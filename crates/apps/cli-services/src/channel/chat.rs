//! `antiphon channel chat`: a test conversation with a bot, which ends when the bot is done with it.

use std::time::Duration;

use clap::Args;
use proto_api::v1::transcript_item::Content;
use proto_api::v1::{self as api, ConversationState, author};
use tokio::time::{Instant, sleep};

use crate::support::OutputFormat;
use crate::support::args::ConnectionArgs;
use crate::support::connection::CliConnection;
use crate::support::error::CliError;
use crate::support::labels::state_label;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const REPLY_WAIT: Duration = Duration::from_secs(20);

struct Chat {
    conn: CliConnection,
    /// The conversation's ID and what has been printed of it.
    read: api::SupervisorServiceGetTranscriptRequest,
    state: ConversationState,
}

/// Talk to a bot in a test conversation. Each line of standard input is one message.
#[derive(Args)]
pub(super) struct ChatArgs {
    /// Channel account.
    account: String,
    #[command(flatten)]
    conn: ConnectionArgs,
    /// Customer's language tag.
    #[arg(long, default_value = "en")]
    language: String,
    /// Customer's ID on the account, to try an order lookup. The default is a random one.
    #[arg(long)]
    customer: Option<String>,
}

pub(super) async fn run(args: ChatArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let account = args.account;
    let listed = conn.client.call(self_service::bots::v1::ListBotsRequest {}).await?;
    let stored = listed.bots.into_iter().find(|stored| stored.account == account);
    if !stored.and_then(|stored| stored.bot).is_some_and(|bot| bot.enabled) {
        let error = CliError::new(format!("{account} has no enabled bot"));
        return Err(error.with_hint(format!("antiphon settings set bot {account} enabled=true")));
    }
    let customer = args.customer.unwrap_or_else(|| format!("test-{}", conn.client.request_id()));
    let open = api::OpenRequest {
        account,
        customer,
        language: args.language,
        synthetic: true,
        verified: true,
        ..Default::default()
    };
    let opened = conn.client.customer().open(open).await?;
    let conversation_id = opened.conversation_id;
    if opened.existing {
        let message = format!("the customer already has the open conversation {conversation_id}");
        return Err(CliError::new(message));
    }
    eprintln!("opened the test conversation {conversation_id}; press Ctrl-D to end it");
    let mut chat = Chat {
        conn,
        read: api::SupervisorServiceGetTranscriptRequest {
            conversation_id: conversation_id.clone(),
            ..Default::default()
        },
        state: ConversationState::Bot,
    };
    let talked = chat.talk().await;
    if chat.state != ConversationState::Closed {
        let close = api::CloseRequest {
            conversation_id,
            reason: "bot test".to_owned(),
            ..Default::default()
        };
        chat.conn.client.customer().close(close).await?;
    }
    talked
}

impl Chat {
    async fn talk(&mut self) -> Result<(), CliError> {
        // The bot greets a conversation that opens without a message.
        self.print_turn("greeting").await?;
        while self.state == ConversationState::Bot {
            if matches!(self.conn.output, OutputFormat::Table) {
                eprint!("> ");
            }
            let mut line = String::new();
            if std::io::stdin().read_line(&mut line)? == 0 {
                return Ok(());
            }
            if line.trim().is_empty() {
                continue;
            }
            let send = api::SendRequest {
                conversation_id: self.read.conversation_id.clone(),
                text: line.trim().to_owned(),
                ..Default::default()
            };
            self.conn.client.call(send).await?;
            self.print_turn("reply").await?;
        }
        let state = match self.state {
            ConversationState::Offered => ConversationState::Queued,
            state => state,
        };
        self.print("state", state_label(state));
        Ok(())
    }

    /// Prints until the bot offers choices, or until the conversation has left it.
    async fn print_turn(&mut self, kind: &str) -> Result<(), CliError> {
        let deadline = Instant::now() + REPLY_WAIT;
        while Instant::now() < deadline {
            let page = self.conn.client.call(self.read.clone()).await?;
            self.state = page.conversation.unwrap_or_default().state();
            let mut is_over = self.state != ConversationState::Bot;
            for item in page.items {
                self.read.after_sequence = item.sequence;
                if let Some(Content::Message(message)) = item.content
                    && message.author.unwrap_or_default().kind() == author::Kind::Bot
                {
                    self.print(kind, &message.text);
                    let last_line = message.text.lines().last().unwrap_or_default();
                    is_over |= last_line.starts_with("[0] ") || last_line.starts_with("[-] ");
                }
            }
            for note in page.notes {
                self.read.after_note = note.number;
                self.print("note", &note.text);
            }
            if is_over {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(CliError::new("the bot has not replied within 20 s"))
    }

    fn print(&self, kind: &str, text: &str) {
        if matches!(self.conn.output, OutputFormat::Json) {
            return outln!("{}", serde_json::json!({"type": kind, "text": text}));
        }
        let mut label = match kind {
            "greeting" | "reply" => "bot:".to_owned(),
            _ => format!("{kind}:"),
        };
        for line in text.lines() {
            outln!("{:6} {}", std::mem::take(&mut label), line);
        }
    }
}
