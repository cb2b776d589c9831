//! The traits through which services use each other without depending on each other's crates.
//!
//! A service provides a link with [`Link::set`], and declares those that it uses with
//! [`use_links!`](crate::use_links). The node starts only if every declared link is provided.
//!
//! A test refuses a new cycle of links. To reach a service that depends on it, a service emits an
//! event or offers a [`Hook`].

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use ports::requests::errors::not_leader;
use proto_api::v1::{Attachment, ConversationSummary, Principal, Refusal};

use crate::portable::Portable;
use crate::recovery::endings::Repeater;
use crate::{Redaction, Registry, SingleRequest};

mod calls;
mod channels;
mod history;
mod knowledge;
mod models;
mod search;
mod tickets;
mod workforce;

pub use calls::{CallFacts, Calls, caller_label};
pub use channels::{
    CONFIRMATION_THREAD_PREFIX, ChannelInfo, Channels, CodeMessage, MailboxChoices, MessageFile,
    NewRequest, OutboxMail, OutboxMessage, Purpose, STAFF_THREAD_PREFIX, SendingMailbox,
    VERIFICATION_CODE_PREFIX,
};
pub use history::{
    Dimension, History, HistoryRows, MeasureQuery, MeasureRow, QueueDemand, RegionWaits,
    SATISFIED_SCORE_MIN, SampleRating, SampleSurveys, StatusPeriod,
};
pub use knowledge::{
    ArticleMatch, ArticleQuery, ArticleVerdict, HelpWidget, HelpWidgets, Knowledge, ReplySources,
};
pub use models::{
    ChatMessage, ChatReply, ChatRequest, ChatRole, ChatTool, Embeddings, Models, SpokenSegment,
    ToolCall, ToolRound, Transcription,
};
pub use search::{Search, SearchDocument, SearchHit, SearchHits, SearchQuery, SearchSource};
pub use tickets::ListedTicket;
pub use tickets::{
    ChannelChange, ChatMention, CustomerAccess, CustomerRequests, Delivery, Dialogue, Dialogues,
    EarlierMessage, Envelope, MailAddress, MailEnvelope, MessageRelation, NewTicket,
    RequestVisibility, SenderRisk, Thread, TicketOrigin, TicketSummary, Tickets,
};
pub use workforce::{
    Coaching, DeferredWork, Forecasts, IntervalNeed, Quality, QueueNeed, RegionFacts, Regions,
    Schedules, TrainingCopies, TrainingTask, TrainingTitles,
};

/// The services that other services can use. Cheap to clone.
#[derive(Clone, Default)]
pub struct Links {
    /// Provided by `attachments`.
    pub files: Link<dyn Files>,
    /// Provided by `attachments`.
    pub stored_files: Link<dyn StoredFiles>,
    /// Provided by `channels`.
    pub channels: Link<dyn Channels>,
    /// Provided by `customers`.
    pub customers: Link<dyn Customers>,
    /// Provided by `tickets`.
    pub conversation_privacy: Link<dyn ports::ConversationPrivacy>,
    /// Provided by `tickets`.
    pub conversation_tags: Link<dyn ConversationTags>,
    /// Provided by `tickets`.
    pub customer_requests: Link<dyn CustomerRequests>,
    /// Provided by `tickets`.
    pub dialogues: Link<dyn Dialogues>,
    /// Provided by `incidents`.
    pub incidents: Link<dyn Incidents>,
    /// Provided by `auth`.
    pub people: Link<dyn crate::People>,
    /// Provided by `auth`.
    pub visitor_tokens: Link<dyn VisitorTokens>,
    /// Provided by `attachments`.
    pub kept_files: Link<dyn KeptFiles>,
    /// Provided by `customers`.
    pub crm: Link<dyn Crm>,
    /// Provided by `knowledge`.
    pub knowledge: Link<dyn Knowledge>,
    /// Provided by `tickets`.
    pub tickets: Link<dyn Tickets>,
    /// Provided by `assist`.
    pub models: Link<dyn Models>,
    /// Provided by `search`.
    pub search: Link<dyn Search>,
    /// Provided by `reporting`.
    pub history: Link<dyn History>,
    /// Provided by `customer-regions`.
    pub regions: Link<dyn Regions>,
    /// Provided by `forecasting`.
    pub forecasts: Link<dyn Forecasts>,
    /// Provided by `coaching`.
    pub coaching: Link<dyn Coaching>,
    /// Provided by `widget`.
    pub widgets: Link<dyn HelpWidgets>,
    /// Provided by `knowledge`.
    pub portable_articles: Link<dyn Portable>,
    /// Provided by `tickets`.
    pub portable_blocks: Link<dyn Portable>,
    /// Provided by `customers`.
    pub portable_customers: Link<dyn Portable>,
    /// Provided by `customers`.
    pub portable_erasures: Link<dyn Portable>,
    /// Provided by `channels`.
    pub portable_opt_outs: Link<dyn Portable>,
    /// Provided by `desk`.
    pub portable_replies: Link<dyn Portable>,
    /// Provided by `tickets`.
    pub portable_threads: Link<dyn Portable>,
    /// Provided by `tickets`.
    pub file_keepers: Link<dyn FileKeepers>,
    /// A hook of `assist`. Without it, suggested replies have no sources.
    pub reply_sources: Hook<dyn ReplySources>,
    /// A hook of `tickets`. Without it, no conversation has a call.
    pub calls: Hook<dyn Calls>,
    /// A hook of `channels`. Without it, no admin has chosen the mailbox of a chat.
    pub mailbox_choices: Hook<dyn MailboxChoices>,
    /// A hook of `coaching`. Without it, scorecards have no adherence.
    pub schedules: Hook<dyn Schedules>,
    /// A hook of `coaching`. Without it, no schedule has the title of a training.
    pub training_copies: Hook<dyn TrainingCopies>,
    /// A hook of `coaching`. Without it, scorecards have no quality score.
    pub quality: Hook<dyn Quality>,
    /// A hook of `reporting`. Without it, the ratings of the sample history have no surveys.
    pub sample_surveys: Hook<dyn SampleSurveys>,
    /// The tables of the scheduled data export, which `backup` writes.
    pub export_tables: Arc<parking_lot::Mutex<Vec<crate::ExportTable>>>,
    /// Every kind of record that had a fixed period. See `ServiceContext::follows_reports`.
    pub former_periods: Arc<parking_lot::Mutex<Vec<crate::store::former_periods::FormerPeriod>>>,
    /// Every service whose records `search` indexes.
    pub search_sources: Arc<parking_lot::Mutex<Vec<Weak<dyn SearchSource>>>>,
    /// Every service that stores something about customers, apart from `customers` itself.
    pub personal_data: Arc<parking_lot::Mutex<Vec<Weak<dyn PersonalData>>>>,
    /// Every service that keeps customer data on this node's disk, outside the record store.
    pub local_copies: Arc<parking_lot::Mutex<Vec<Weak<dyn crate::LocalCopies>>>>,
    /// The services that repeat their endings after a restore, by the kind of the ending.
    pub repeaters: Arc<parking_lot::Mutex<BTreeMap<&'static str, Weak<dyn Repeater>>>>,
    /// Every kind of setting that names a site. See `ServiceContext::names_sites`.
    pub site_renames: Arc<parking_lot::Mutex<Vec<crate::SiteRenameHook>>>,
    /// The same settings, for the retirement of a site.
    pub site_uses: crate::SiteUses,
}

/// A reference to another service. It is weak, because every service holds all links.
pub struct Link<T: ?Sized>(Arc<OnceLock<Weak<T>>>);

impl<T: ?Sized> Clone for Link<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T: ?Sized> Default for Link<T> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<T: ?Sized> Link<T> {
    /// Provides the service. The caller keeps it alive, normally as the context of its handlers.
    /// Later calls have no effect.
    pub fn set(&self, service: &Arc<T>) {
        self.0.set(Arc::downgrade(service)).ok();
    }

    /// Provides a service that nothing else holds, and keeps it alive until the node stops.
    pub fn set_owned(&self, context: &crate::ServiceContext, service: Arc<T>)
    where
        T: Send + Sync + 'static,
    {
        self.set(&service);
        let stop = context.stop.clone();
        let keep = async move {
            stop.cancelled().await;
            drop(service);
        };
        context.env.edge.spawn("linked service", keep).detach();
    }

    /// Returns the service.
    ///
    /// # Errors
    /// Returns a refusal with a retry hint while the node starts or shuts down.
    pub fn get(&self) -> Result<Arc<T>, Refusal> {
        let service = self.0.get().and_then(Weak::upgrade);
        service.ok_or_else(|| not_leader(None))
    }
}

/// An optional extension point of one service, which any other service can implement.
///
/// Its trait has one method. Its service works without an implementation, and does not declare it.
pub struct Hook<T: ?Sized>(Link<T>);

impl<T: ?Sized> Clone for Hook<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T: ?Sized> Default for Hook<T> {
    fn default() -> Self {
        Self(Link::default())
    }
}

impl<T: ?Sized> Hook<T> {
    /// Installs the implementation while its service registers. See [`Link::set`].
    pub fn set(&self, implementation: &Arc<T>) {
        self.0.set(implementation);
    }

    /// Returns the implementation, or `None` if none was installed.
    ///
    /// # Errors
    /// Returns a refusal with a retry hint if the implementation has shut down, so that the caller
    /// does not mistake that for an empty answer.
    pub fn get(&self) -> Result<Option<Arc<T>>, Refusal> {
        let Self(link) = self;
        link.0.get().is_some().then(|| link.get()).transpose()
    }
}

/// Declares the fields of [`Links`] that the calling service uses, for [`Registry::check_links`]:
/// `use_links!(registry, context.links, [channels, customers])`.
///
/// A test of this crate fails if the list differs from the links that the service's code uses.
#[macro_export]
macro_rules! use_links {
    ($registry:expr, $links:expr, [$($link:ident),+ $(,)?]) => {
        $($registry.use_link(env!("CARGO_PKG_NAME"), stringify!($link), &$links.$link);)+
    };
}

/// A link that a service has declared.
pub(crate) struct UsedLink {
    service: &'static str,
    name: &'static str,
    is_provided: Box<dyn Fn() -> bool + Send + Sync>,
}

impl Registry {
    /// Records that `service` uses the link `name`. Services call it through [`use_links!`].
    pub fn use_link<T>(&mut self, service: &'static str, name: &'static str, link: &Link<T>)
    where
        T: ?Sized + Send + Sync + 'static,
    {
        let link = link.clone();
        let is_provided = Box::new(move || link.get().is_ok());
        self.used_links.push(UsedLink { service, name, is_provided });
    }

    /// Checks that every declared link has a provider. The node calls this after it has registered
    /// all services. A test of one service does not, so it can leave links out.
    ///
    /// # Errors
    /// Returns a message that names the first missing link and the service that needs it.
    pub fn check_links(&self) -> Result<(), String> {
        match self.used_links.iter().find(|link| !(link.is_provided)()) {
            Some(UsedLink { service, name, .. }) => Err(format!(
                "the service `{service}` needs the link `{name}`, which no service provides; \
                 register its provider, and keep the provider alive"
            )),
            None => Ok(()),
        }
    }
}

/// A customer's ID on one channel account.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// The channel account.
    pub account: String,
    /// The customer's ID on that account. See [`crate::ServiceContext::identity`].
    pub customer: String,
}

impl Address {
    /// Returns the address that a conversation was opened with.
    pub fn of(conversation: &ConversationSummary) -> Self {
        Self { account: conversation.account.clone(), customer: conversation.customer.clone() }
    }

    /// Returns an index key for the records of this customer.
    pub fn index_key(&self) -> String {
        format!("customer/{}/{}/{}", self.account.len(), self.account, self.customer)
    }
}

/// Stores the files of conversations. A file belongs to an owner: the account and the customer that
/// its conversation was opened with, regardless of who uploaded it or which channel carried it.
#[async_trait::async_trait]
pub trait Files: Send + Sync {
    /// Returns the size limit of a file, which is 0 if attachments are disabled.
    fn size_bytes_max(&self) -> u64;

    /// Checks a file's size and type, and stores it durably. This is idempotent.
    ///
    /// # Errors
    /// Returns `MESSAGE_TOO_LARGE` or `NOT_ALLOWED` for a file that is never accepted, and a refusal
    /// with a retry hint otherwise.
    async fn put(&self, owner: &Address, name: &str, bytes: Bytes) -> Result<Attachment, Refusal>;

    /// Makes the checks of [`Self::put`], and stores nothing.
    ///
    /// # Errors
    /// Returns `MESSAGE_TOO_LARGE` or `NOT_ALLOWED` for a file that is never accepted.
    async fn check(&self, _name: &str, _bytes: &Bytes) -> Result<(), Refusal> {
        Err(ports::requests::errors::internal("files cannot be checked"))
    }

    /// Like [`Self::put`], for a file that is deleted within a day unless a message uses it or a
    /// ticket keeps it. The uploader is the label of the staff user or the API key.
    ///
    /// A new file for a ticket is stored in that ticket's cell even after the account has moved,
    /// unless its residency is restricted. That spares the reply a commit in another cell.
    async fn put_draft(
        &self,
        owner: &Address,
        _ticket_cell: Option<u32>,
        name: &str,
        bytes: Bytes,
        _uploader: &str,
    ) -> Result<Attachment, Refusal> {
        self.put(owner, name, bytes).await
    }

    /// Stores a mail's original or its HTML durably, up to 64 MiB, regardless of the settings for
    /// attachments. This is idempotent.
    ///
    /// # Errors
    /// Returns `MESSAGE_TOO_LARGE`, or a refusal with a retry hint.
    async fn put_mail(
        &self,
        owner: &Address,
        name: &str,
        bytes: Bytes,
    ) -> Result<Attachment, Refusal>;

    /// Like [`Self::put`] or, with `is_mail`, like [`Self::put_mail`], for a file that has arrived
    /// through a channel. Anyone can send one, so it leaves the room that is reserved for staff and
    /// signed-in customers.
    async fn put_inbound(
        &self,
        owner: &Address,
        name: &str,
        bytes: Bytes,
        is_mail: bool,
    ) -> Result<Attachment, Refusal> {
        if is_mail {
            self.put_mail(owner, name, bytes).await
        } else {
            self.put(owner, name, bytes).await
        }
    }

    /// Describes a mail's original or its HTML if it is small enough to be a record. Nothing is stored
    /// until [`Self::add_small`]. By default, no file is.
    fn small_mail(&self, _name: &str, _bytes: &Bytes) -> Option<SmallFile> {
        None
    }

    /// Makes a transaction of `cell` store a small file, and keep it for a ticket unless `ticket_id`
    /// is empty. If the file belongs in another cell, it is stored at once.
    async fn add_small(
        &self,
        _writes: &mut crate::Transaction,
        _cell: u32,
        _owner: &Address,
        _file: &SmallFile,
        _ticket_id: &str,
    ) -> Result<(), Refusal> {
        Err(ports::requests::errors::internal("this store has no small files"))
    }

    /// Like [`Self::put_inbound`] for a mail, for the WAV file of a call's recording or of a voicemail.
    async fn put_recording(
        &self,
        owner: &Address,
        name: &str,
        bytes: Bytes,
    ) -> Result<Attachment, Refusal> {
        self.put(owner, name, bytes).await
    }

    /// Returns a file with its detected type.
    ///
    /// # Errors
    /// Returns `NOT_FOUND` if the owner has no such file.
    async fn get(&self, owner: &Address, id: &str) -> Result<(Attachment, Bytes), Refusal>;

    /// Returns a signed absolute URL of a file, which works for `ttl_ms`.
    fn url(&self, owner: &Address, id: &str, ttl_ms: u64) -> Result<String, Refusal>;
}

/// A file that can commit together with the change that uses it.
#[derive(Debug, Clone)]
pub struct SmallFile {
    /// Its description, with the ID that it will have.
    pub attachment: Attachment,
    /// Its content.
    pub bytes: Bytes,
}

/// The kinds of files that belong to no customer. Each has its own IDs and its own quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AssetKind {
    /// A raster image of an article.
    Image,
    /// A WAV file that callers hear.
    Sound,
    /// A file of a canned reply. The settings for attachments apply to it.
    ReplyFile,
}

/// Stores the files that outlive a conversation: those of tickets, and assets.
#[async_trait::async_trait]
pub trait KeptFiles: Send + Sync {
    /// Keeps an owner's file for as long as a ticket exists, unless files have a shorter retention
    /// period than tickets, and describes it. This is idempotent.
    ///
    /// # Errors
    /// Returns `NOT_FOUND` if the owner has no such file.
    async fn keep(&self, owner: &Address, id: &str, ticket_id: &str)
    -> Result<Attachment, Refusal>;

    /// Checks that a caller who names an owner's file only by its ID may read it. An ID is a hash of
    /// the content, and grants nothing: staff must have uploaded the file, or see a ticket that keeps
    /// it.
    ///
    /// # Errors
    /// Returns `NOT_FOUND` if they may not, as for a file that does not exist.
    async fn check_access(
        &self,
        caller: &Principal,
        owner: &Address,
        id: &str,
    ) -> Result<(), Refusal>;

    /// Makes a transaction of `cell` keep files as [`Self::keep`] does. Returns the IDs for which it
    /// cannot, because they are elsewhere or the transaction is too large.
    async fn keep_with(
        &self,
        _writes: &mut crate::Transaction,
        _cell: u32,
        _owner: &Address,
        ids: Vec<String>,
        _ticket_id: &str,
    ) -> Result<Vec<String>, Refusal> {
        Ok(ids)
    }

    /// Ends a ticket's hold on an owner's file, and deletes the file unless another ticket keeps
    /// it. This is idempotent.
    async fn release(&self, owner: &Address, id: &str, ticket_id: &str) -> Result<(), Refusal>;

    /// Stores an asset until it is deleted. Its ID is its SHA-256 hash, so this is idempotent.
    ///
    /// # Errors
    /// Returns `MESSAGE_TOO_LARGE`, or `NOT_ALLOWED` if the content is not of that kind.
    async fn put_asset(&self, kind: AssetKind, bytes: Bytes) -> Result<Attachment, Refusal>;

    /// Returns an asset from [`Self::put_asset`].
    ///
    /// # Errors
    /// Returns `NOT_FOUND` if there is none with this ID.
    async fn get_asset(&self, kind: AssetKind, id: &str) -> Result<(Attachment, Bytes), Refusal>;

    /// Returns a signed path for uploading an asset, which is deleted within a day unless
    /// [`Self::keep_asset`] is called.
    ///
    /// # Errors
    /// Returns `MESSAGE_TOO_LARGE`, or `NOT_ALLOWED` if attachments are disabled.
    fn asset_upload_path(
        &self,
        _: AssetKind,
        _name: &str,
        _bytes: u64,
        _uploader: &Principal,
    ) -> Result<String, Refusal> {
        Err(ports::requests::errors::internal("this store has no paths"))
    }

    /// Returns a signed path for downloading an asset.
    fn asset_download_path(&self, _: AssetKind, _id: &str) -> Result<String, Refusal> {
        Err(ports::requests::errors::internal("this store has no paths"))
    }

    /// Checks that a caller has uploaded an asset.
    ///
    /// # Errors
    /// Returns `NOT_FOUND` if they have not, as for an asset that does not exist.
    async fn check_upload(
        &self,
        kind: AssetKind,
        id: &str,
        _uploader: &Principal,
    ) -> Result<(), Refusal> {
        self.get_asset(kind, id).await.map(drop)
    }

    /// Keeps an uploaded asset until it is deleted. This is idempotent.
    ///
    /// # Errors
    /// Returns `NOT_FOUND` if there is none with this ID.
    async fn keep_asset(&self, kind: AssetKind, id: &str) -> Result<(), Refusal> {
        self.get_asset(kind, id).await.map(drop)
    }

    /// Deletes an asset, if it exists.
    async fn delete_asset(&self, kind: AssetKind, id: &str) -> Result<(), Refusal>;
}

/// Tells `attachments` whether a file from [`KeptFiles::keep`] is still needed, and who may read it.
#[async_trait::async_trait]
pub trait FileKeepers: Send + Sync {
    /// Returns true if a ticket exists. The read is linearizable, because false can delete a file.
    async fn ticket_exists(&self, ticket_id: &str) -> Result<bool, Refusal>;

    /// Returns true if a ticket exists, and the caller may see it.
    async fn shows_ticket(&self, caller: &Principal, ticket_id: &str) -> Result<bool, Refusal>;
}

/// A file whose record is in a cell, and whose bytes are not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredFile {
    /// The ID of the file's record.
    pub id: String,
    /// Where a restore puts the bytes, relative to the data directory. A path is never reused for
    /// other bytes.
    pub path: String,
}

/// Gives backups and the removal of nodes access to the stored files.
#[async_trait::async_trait]
pub trait StoredFiles: Send + Sync {
    /// Returns one page of the files that a cell's records describe, ordered by ID, and the cursor of
    /// the next page. The cursor is empty before the first page and after the last.
    fn list(
        &self,
        records: &crate::Snapshot,
        cursor: &str,
    ) -> Result<(Vec<StoredFile>, String), Refusal>;

    /// Returns a file's verified bytes, or `None` if it has been deleted.
    async fn read(&self, cell: u32, id: &str) -> Result<Option<Bytes>, Refusal>;

    /// Returns true unless each file of this unreachable node is known to have a reachable copy.
    fn depend_on(&self, node: &str) -> bool;
}

/// The part of a customer's profile that other services use.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CustomerProfile {
    /// The profile's ID.
    pub id: String,
    /// The customer's language tag. May be empty.
    pub language: String,
    /// The membership level. May be empty.
    pub level: String,
    /// The customer's tags.
    pub tags: Vec<String>,
    /// Every identity in the profile, including those that staff have merged without proof.
    pub identities: Vec<Address>,
    /// Those of them that staff have merely added. Their requests show the customer to no one.
    pub claimed: Vec<Address>,
    /// The other identities that are proven to be the same person as the one that was looked up.
    pub verified: Vec<Address>,
}

/// Looks up customer profiles.
#[async_trait::async_trait]
pub trait Customers: Send + Sync {
    /// Returns the profile that has this identity, if there is one.
    async fn find(&self, identity: &Address) -> Result<Option<CustomerProfile>, Refusal>;

    /// Returns only the level and the tags of [`Self::find`]. On a node with a replica of the
    /// customer's cell, this needs no quorum, and can miss the latest change.
    async fn find_level_and_tags(
        &self,
        identity: &Address,
    ) -> Result<Option<CustomerProfile>, Refusal> {
        self.find(identity).await
    }

    /// Like [`Self::find`], after the company's CRM has had up to 2 s to set the level and the tags.
    /// For a customer without a profile, the result has only those two values.
    async fn find_with_crm(&self, identity: &Address) -> Result<Option<CustomerProfile>, Refusal> {
        self.find(identity).await
    }

    /// Records that the company's backend has vouched for these identities being one person. This
    /// is idempotent, and writes nothing if they are already linked.
    ///
    /// # Errors
    /// Returns `NOT_ALLOWED` if their residency differs or staff have put them in different profiles.
    async fn link(&self, _identities: &[Address]) -> Result<(), Refusal> {
        Err(ports::requests::errors::internal("identities cannot be linked"))
    }

    /// Like [`Self::link`], for one email address on several mailboxes. It marks no identity as
    /// verified, because a mail proves nothing about its sender.
    async fn link_mailboxes(&self, _identities: &[Address]) -> Result<(), Refusal> {
        Err(ports::requests::errors::internal("identities cannot be linked"))
    }

    /// Adds an identity to the profile of a conversation's customer, without proof. This is
    /// idempotent.
    ///
    /// # Errors
    /// Returns `NOT_ALLOWED` if the profile is full, the residency differs, or staff have put the
    /// identity in another profile.
    async fn attach(&self, _: &ConversationSummary, _added: &Address) -> Result<(), Refusal> {
        Err(ports::requests::errors::internal("identities cannot be linked"))
    }

    /// Returns the name in the profile that has a caller's number, or an empty string. A caller can
    /// forge the number.
    async fn caller_name(&self, _caller: &Address) -> Result<String, Refusal> {
        Ok(String::new())
    }
}

/// Reads and changes a conversation's tags, which are those of its ticket, without an access check.
#[async_trait::async_trait]
pub trait ConversationTags: Send + Sync {
    /// Returns the tags, sorted and in lowercase.
    async fn get(&self, conversation_id: &str) -> Result<Vec<String>, Refusal>;

    /// Adds and removes tags in the caller's name, and returns all tags. This is idempotent.
    ///
    /// # Errors
    /// Returns `FIELD_INVALID` for a tag with a comma or for more than 16 tags, and `NOT_ALLOWED`
    /// for test traffic and for a ticket that was merged into another customer's.
    async fn change(
        &self,
        conversation_id: &str,
        add: &[String],
        remove: &[String],
        caller: &Principal,
    ) -> Result<Vec<String>, Refusal>;
}

/// An order as the company's CRM describes it. All values are text.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CrmOrder {
    /// The order number.
    pub id: String,
    /// What was ordered.
    pub title: String,
    /// Its status.
    pub status: String,
    /// Its date.
    pub date: String,
}

/// Asks the company's CRM about a customer.
#[async_trait::async_trait]
pub trait Crm: Send + Sync {
    /// Returns the orders of the customer who has this identity, or `None` if the identity has no
    /// profile that the CRM knows or no CRM serves it.
    ///
    /// # Errors
    /// Returns `NODE_UNREACHABLE` if the CRM gives no valid response in time.
    async fn orders(&self, identity: &Address) -> Result<Option<Vec<CrmOrder>>, Refusal>;
}

/// What the open incidents ask of other services. The answers come from the local replica.
pub trait Incidents: Send + Sync {
    /// Returns true if a playbook offers callbacks to this account or queue. `queue` may be empty.
    fn offers_callback(&self, account: &str, queue: &str) -> bool;

    /// Returns the SIP URI to which this account's calls are redirected, if there is one.
    fn announcement_uri(&self, account: &str) -> Option<String>;

    /// Returns what to tell this account's callers, if its customers are shown a notice.
    fn spoken_notice(&self, _account: &str, _language: &str) -> Option<String> {
        None
    }
}

/// Issues visitor tokens for a customer whose identity another service has established.
pub trait VisitorTokens: Send + Sync {
    /// Returns a token that reaches only one conversation, and its expiry in Unix milliseconds.
    fn issue(&self, customer: &Address, conversation_id: &str) -> Result<(String, u64), Refusal>;
}

/// A customer's identity, with the IDs of all its conversations.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DataSubject {
    /// The identity.
    pub identity: Address,
    /// The conversations that were opened with this identity.
    pub conversation_ids: Vec<String>,
}

/// How an address occurs in the data of an identity whose ID is something else.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AddressUse {
    /// The identity's customer has given it as their own, and has proven that.
    Confirmed,
    /// They have given it without proof, or the identity is shared with another address's owner.
    Unconfirmed,
    /// Several people share the identity, and one of its requests has the address.
    Request {
        /// See [`SingleRequest::stand_in`].
        stand_in: Address,
        /// True if the request's author has proven the address.
        is_confirmed: bool,
    },
    /// The address has sent or received mail in the identity's ticket with this ID.
    Participant(String),
}

/// An identity in whose data an address occurs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddressHolder {
    /// The identity.
    pub identity: Address,
    /// How the address occurs.
    pub usage: AddressUse,
}

/// Exports, erases and redacts what one service stores about a customer.
///
/// Export and erasure ask every cell. An erasure runs within a [`Fence`](crate::Fence), so it must delete through
/// the record store, and must not spawn a task for that.
#[async_trait::async_trait]
pub trait PersonalData: Send + Sync {
    /// Returns the stored data as pairs of a kind and a JSON value.
    async fn export(
        &self,
        subject: &DataSubject,
    ) -> Result<Vec<(&'static str, serde_json::Value)>, Refusal>;

    /// Returns the exported kinds that have what staff or other people wrote, and so are not for the
    /// customer to read. Such a value can name a message in `messageId`, and files in `fileIds`, which
    /// the export then sets apart too.
    fn internal_kinds(&self) -> &'static [&'static str] {
        &[]
    }

    /// Returns the identities in whose data a [`contact_address`](crate::contact_address) occurs. A
    /// service needs this only if it stores an address that is not the customer's ID.
    async fn holders(&self, _address: &str) -> Result<Vec<AddressHolder>, Refusal> {
        Ok(Vec::new())
    }

    /// Removes an address from the data of its [`Self::holders`], and keeps the rest of it. This is
    /// idempotent, and runs as [`Self::erase`] does.
    async fn forget(&self, _address: &str) -> Result<(), Refusal> {
        Ok(())
    }

    /// Deletes the stored data. This is idempotent, and runs within
    /// [`Store::read_write_after_barriers`](crate::Store::read_write_after_barriers).
    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal>;

    /// Returns the request of a ticket, if this service owns the ticket.
    async fn find_request(&self, _ticket_id: &str) -> Result<Option<SingleRequest>, Refusal> {
        Ok(None)
    }

    /// Like [`Self::export`], for one request. A service needs this and [`Self::erase_request`] only if
    /// it finds a request's records by their customer.
    async fn export_request(
        &self,
        request: &SingleRequest,
    ) -> Result<Vec<(&'static str, serde_json::Value)>, Refusal> {
        self.export(&request.conversations_only()).await
    }

    /// Like [`Self::erase`], for one request.
    async fn erase_request(&self, request: &SingleRequest) -> Result<(), Refusal> {
        self.erase(&request.conversations_only()).await
    }

    /// Removes a redaction's secrets from whatever can repeat or quote a message. `subject` has only
    /// the conversations of the redacted tickets. This is idempotent.
    ///
    /// There is no default, so that a new service cannot overlook it.
    async fn redact(&self, subject: &DataSubject, redaction: &Redaction) -> Result<(), Refusal>;

    /// Updates the copies of a conversation's note, which said `former` and now says `text`.
    async fn change_note(
        &self,
        _conversation_id: &str,
        _former: &str,
        _text: &str,
    ) -> Result<(), Refusal> {
        Ok(())
    }

    /// Passes the identities that the service has data about to `search`, after a restore. A service
    /// needs this only if such an identity can have neither a profile nor a conversation.
    async fn identify(
        &self,
        _search: &mut crate::recovery::erasures::IdentitySearch,
    ) -> Result<(), Refusal> {
        Ok(())
    }
}
