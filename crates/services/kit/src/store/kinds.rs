//! The list of all record kinds in a binary, which a test compares with the golden files.
//!
//! Invariant: the list is complete, because only a [`Listed`] type can be an [`Entity`].

use std::fmt::Debug;

use crate::Entity;

/// A type that [`record_kind!`](crate::record_kind!) has added to the list.
#[diagnostic::on_unimplemented(note = "add `kit::record_kind!({Self});`")]
pub trait Listed: Debug {}

/// Adds a type to the list of record kinds. [`entity!`](crate::store::entity!) does this itself.
#[macro_export]
macro_rules! record_kind {
    ($type:ident) => {
        impl $crate::store::kinds::Listed for $type {}

        $crate::inventory::submit!($crate::store::kinds::Kind::of::<$type>(module_path!()));
    };
}

/// An [`Entity`] type. Its functions return `None` for a value that does not decode.
pub struct Kind {
    /// The [`Entity::KIND`].
    pub name: &'static str,
    /// The path of the module that declares it.
    pub module: &'static str,
    /// Decodes a value and encodes it again, which drops unknown fields.
    pub reencode: fn(&[u8]) -> Option<Vec<u8>>,
    /// Prints a value's fields, one on each line.
    pub fields: fn(&[u8]) -> Option<String>,
    /// Prints the keys and times that the store keeps beside a value.
    pub keys: fn(&[u8]) -> Option<String>,
}

inventory::collect!(Kind);

impl Kind {
    /// Describes `E`, which `module` declares.
    pub const fn of<E: Entity>(module: &'static str) -> Self {
        Self {
            name: E::KIND,
            module,
            reencode: |value| Some(E::decode(value).ok()?.encode_to_vec()),
            fields: |value| Some(format!("{:#?}", E::decode(value).ok()?)),
            keys: |value| Some(keys(&E::decode(value).ok()?)),
        }
    }

    /// Returns the kinds of all linked crates, in no particular order.
    pub fn all() -> impl Iterator<Item = &'static Self> {
        inventory::iter::<Self>.into_iter()
    }
}

fn keys(entity: &impl Entity) -> String {
    format!(
        "id={:?} index={:?} unique={:?} due={} expires={}",
        entity.id(),
        entity.index_keys(),
        entity.unique_keys(),
        entity.due_at_ms(),
        entity.expires_at_ms()
    )
}
