//! Keeps the name and the words of a saved search in a cell, if a residency can apply to them.
//!
//! Staff search for a customer's name or order, so the words may be about any account that the view
//! covers. The view in the control group then has placeholders, with which it finds no ticket.

use std::collections::BTreeMap;

use kit::{CELL_WAIT, CONTROL_GROUP, ResidentText, TextHome, Transaction};
use parking_lot::Mutex;
use ports::requests::errors::quorum_lost;
use proto_api::v1::{Principal, Refusal};
use tokio::time::timeout;

use crate::Tickets;
use crate::model::policy;
use crate::stored::{ResidentSearch, SavedViews};
use crate::v1::TicketView;

/// What a view is called if a recovery has lost its text.
const PLACEHOLDER_NAME: &str = "Saved search";
/// The number of searches that a node remembers, at about 500 bytes each.
const CACHED_MAX: usize = 10_000;

/// What a cell has of a saved search.
#[derive(Clone)]
pub(crate) struct Words {
    name: String,
    query: String,
}

impl Words {
    /// Puts the words into their view, and returns what that had in their place.
    pub(crate) fn swap_into(self, view: &mut TicketView) -> Self {
        Self {
            name: std::mem::replace(&mut view.name, self.name),
            query: std::mem::replace(&mut view.filter.get_or_insert_default().query, self.query),
        }
    }
}

/// The words that this node has read, by the text's ID. A text never changes.
#[derive(Default)]
pub(crate) struct WordsCache(Mutex<BTreeMap<String, Words>>);

impl WordsCache {
    pub(crate) fn get(&self, search: &ResidentSearch) -> Option<Words> {
        self.0.lock().get(&search.text_id).cloned()
    }

    fn insert(&self, search: &ResidentSearch, words: Words) {
        let mut cached = self.0.lock();
        if cached.len() >= CACHED_MAX {
            cached.clear();
        }
        cached.insert(search.text_id.clone(), words);
    }
}

/// Returns where one of the views has its words, unless it has them itself.
pub(crate) fn search_of<'a>(saved: &'a SavedViews, view_id: &str) -> Option<&'a ResidentSearch> {
    saved.searches.iter().find(|search| search.view_id == view_id)
}

impl Tickets {
    /// Returns the words of a search, or `None` if its cell lacks them.
    pub(crate) async fn load_words(
        &self,
        search: &ResidentSearch,
    ) -> Result<Option<Words>, Refusal> {
        if let Some(words) = self.saved_words.get(search) {
            return Ok(Some(words));
        }

        let read = self.context.store.get::<ResidentText>(search.cell, &search.text_id);
        let text = timeout(CELL_WAIT, read).await.map_err(|_| quorum_lost())??;
        let values = text.and_then(|text| <[String; 2]>::try_from(text.value.values).ok());
        let words = values.map(|[name, query]| Words { name, query });
        Ok(words.inspect(|words| self.saved_words.insert(search, words.clone())))
    }

    /// Returns the cell for the words of a view, if it has any that a residency can apply to. They are
    /// about no account that their author cannot see.
    pub(crate) fn home_of_words(
        &self,
        view: &TicketView,
        author: Option<&Principal>,
    ) -> Option<TextHome> {
        let filter = view.filter.as_ref().filter(|filter| !filter.query.trim().is_empty())?;
        let accounts = filter.conditions.as_ref().map_or(&[][..], |given| &given.accounts);
        let cluster = &self.context.cluster;
        let config = cluster.routing_config();
        self.context.home_for_text(|account| {
            (accounts.is_empty() || accounts.iter().any(|covered| covered == account))
                && author.is_none_or(|author| cluster.may_serve(config.as_deref(), author, account))
        })
    }

    /// Stores the words of one of `owner`'s views in a cell, and leaves placeholders in the view.
    pub(crate) async fn store_words(
        &self,
        cell: u32,
        owner: &str,
        view: &mut TicketView,
    ) -> Result<ResidentSearch, Refusal> {
        let context = &self.context;
        let text_id = format!("search-{}", policy::hash(&[&context.env.random.uuid()]));
        let placeholders = Words { name: PLACEHOLDER_NAME.to_owned(), query: text_id.clone() };
        let Words { name, query } = placeholders.swap_into(view);
        context.store_text::<SavedViews>(cell, owner, &text_id, vec![name, query]).await?;
        Ok(ResidentSearch { view_id: view.view_id.clone(), cell, text_id })
    }

    /// Moves the words that are in the control group, and belong in a cell.
    pub(crate) async fn move_saved_words(&self) -> Result<(), Refusal> {
        let store = &self.context.store;
        for read in store.local_control().all::<SavedViews>()? {
            let mut moved = read.value.clone();
            let author = self.author_of_views(&moved.owner)?;
            for view in &mut moved.views {
                if search_of(&read.value, &view.view_id).is_none()
                    && let Some(home) = self.home_of_words(view, author.as_ref())
                {
                    moved.searches.push(self.store_words(home.cell, &moved.owner, view).await?);
                }
            }

            if moved != read.value {
                let mut writes = Transaction::default();
                writes.update(&read, &moved);
                // After a conflict, the next pass moves them.
                store.commit(CONTROL_GROUP, writes).await?;
            }
        }
        Ok(())
    }

    /// Returns the user who owns these views, or `None` if they are shared or have no such user.
    fn author_of_views(&self, owner: &str) -> Result<Option<Principal>, Refusal> {
        let Some(name) = owner.strip_prefix(crate::views::USER_PREFIX) else {
            return Ok(None);
        };
        Ok(self.staff.get(name)?.map(|user| Principal {
            role: user.role.into(),
            name: user.name,
            agent: user.agent,
            ..Principal::default()
        }))
    }
}
