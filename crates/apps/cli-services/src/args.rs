//! The arguments of the services' commands.
//!
//! The doc comments of subcommands and flags are the `--help` text and the source of the man pages.
//! The description of each top-level command is in the command tree, in `cli`.

pub(crate) mod assist;
mod attachment;
mod backup;
pub(crate) mod bot;
mod callback;
mod channel;
pub(crate) mod coaching;
mod credentials;
mod customer;
mod desk;
pub(crate) mod forecast;
mod hotline;
mod incident;
pub(crate) mod intraday;
pub(crate) mod knowledge;
pub(crate) mod quality;
pub(crate) mod region;
pub(crate) mod report;
pub(crate) mod schedule;
pub(crate) mod search;
pub(crate) mod survey;
pub(crate) mod ticket;
mod wallboard;
mod webhook;
mod widget;

pub use self::assist::AssistArgs;
pub use self::attachment::AttachmentArgs;
pub(crate) use self::attachment::{AttachmentCommand, AttachmentSettingsArgs};
pub use self::backup::{BackupConfigureArgs, ClusterBackupCommand, S3Args};
pub use self::bot::BotArgs;
pub use self::callback::CallbackArgs;
pub(crate) use self::callback::{CallbackCommand, CallbackRequestArgs, CallbackSettingsArgs};
pub(crate) use self::channel::{
    ChannelAccountArgs, ChannelCommand, ChannelRejectedArgs, ChannelSetArgs, DeliveryTargetArgs,
};
pub use self::channel::{ChannelArgs, DeliveryCommand};
pub use self::coaching::CoachingArgs;
pub use self::credentials::{ApiKeyArgs, SecretArgs, UserArgs};
pub(crate) use self::credentials::{
    ApiKeyCommand, NameArgs, PasswordArgs, RightsArgs, RoleArg, SecretCommand, TotpCommand,
    UserAddArgs, UserCommand,
};
pub use self::customer::CustomerArgs;
pub(crate) use self::customer::{CrmArgs, CustomerCommand, DetailsArgs, IdentityArg};
pub use self::desk::{CannedReplyArgs, NoteArgs, TagArgs, TeamChatArgs};
pub(crate) use self::desk::{CannedReplyCommand, TeamChatCommand};
pub use self::forecast::ForecastArgs;
pub use self::hotline::HotlineArgs;
pub(crate) use self::hotline::{HotlineCommand, HotlineSetArgs};
pub use self::incident::{IncidentArgs, PlaybookArgs};
pub(crate) use self::incident::{
    IncidentCommand, IncidentDetailsArgs, IncidentKindArg, IncidentReadArgs, IncidentWriteArgs,
    PlaybookCommand, PlaybookSetArgs, SeverityArg,
};
pub use self::intraday::IntradayArgs;
pub use self::knowledge::KnowledgeArgs;
pub use self::quality::QualityArgs;
pub use self::region::RegionArgs;
pub use self::report::HistoricalReportArgs;
pub use self::schedule::ScheduleArgs;
pub use self::search::SearchArgs;
pub use self::survey::SurveyArgs;
pub use self::ticket::TicketArgs;
pub use self::wallboard::WallboardArgs;
pub(crate) use self::wallboard::{ThresholdsArgs, WallboardCommand};
pub use self::webhook::{EventArgs, WebhookArgs};
pub(crate) use self::webhook::{EventCommand, WebhookAddArgs, WebhookCommand};
pub use self::widget::WidgetArgs;
pub(crate) use self::widget::{WidgetCommand, WidgetSetArgs};
