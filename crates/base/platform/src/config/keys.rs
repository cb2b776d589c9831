//! Metadata about configuration keys, and the macro that declares them.

use std::net::SocketAddr;

use crate::config::sections::SECTIONS;
use crate::config::{LogFormat, SampleRatio};

/// Defines `Config`, one struct per section, their defaults and the `SECTIONS` table.
///
/// A key is written as `name: Type = default, option(..), ..;`, where each option is a builder
/// method of [`Key`].
macro_rules! declare {
    ($(#[doc = $summary:literal] $section:ident: $Section:ident {$(
        $(#[doc = $doc:literal])+
        $key:ident: $Type:ty = $default:expr $(, $option:ident $arguments:tt)*;
    )+})+) => {
        /// The complete configuration of a node.
        #[derive(Debug, Clone, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
        #[serde(default, deny_unknown_fields)]
        pub struct Config {
            $(#[doc = $summary] pub $section: $Section,)+
        }

        $(
            #[doc = $summary]
            #[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
            #[serde(default, deny_unknown_fields)]
            pub struct $Section {
                $($(#[doc = $doc])+ pub $key: $Type,)+
            }

            impl Default for $Section {
                fn default() -> Self {
                    Self { $($key: $default,)+ }
                }
            }
        )+

        /// Every section, in the order of declaration.
        pub(crate) const SECTIONS: &[$crate::config::keys::Section] = &[$($crate::config::keys::Section {
            name: stringify!($section),
            summary: $summary.trim_ascii(),
            keys: &[$(
                $crate::config::keys::Key::new::<$Type>(
                    stringify!($section),
                    stringify!($key),
                    concat!($($doc),+),
                )$(.$option $arguments)*,
            )+],
        },)+];
    };
}
pub(crate) use declare;

/// A table of the configuration file.
pub(crate) struct Section {
    pub name: &'static str,
    pub summary: &'static str,
    pub keys: &'static [Key],
}

/// The declaration of one key. Its default is in `Config::default()`.
#[derive(Clone, Copy)]
pub(crate) struct Key {
    pub section: &'static str,
    pub name: &'static str,
    pub value_type: ValueType,
    doc: &'static str,
    /// The smallest and largest valid value of an integer.
    pub range: Option<(u64, u64)>,
    /// The valid values of an enumeration. Empty for other keys.
    pub choices: &'static [&'static str],
    /// Whether a reload applies a change. Other keys require a restart.
    pub is_live: bool,
}

impl Key {
    pub const fn new<T: Typed>(
        section: &'static str,
        name: &'static str,
        doc: &'static str,
    ) -> Self {
        Self {
            section,
            name,
            value_type: T::VALUE_TYPE,
            doc,
            range: None,
            choices: &[],
            is_live: false,
        }
    }

    /// Restricts an integer to `min..=max`.
    pub const fn range(mut self, min: u64, max: u64) -> Self {
        self.range = Some((min, max));
        self
    }

    /// Lists the valid values in the schema and the documentation.
    pub const fn one_of(mut self, choices: &'static [&'static str]) -> Self {
        self.choices = choices;
        self
    }

    /// Lets a reload change the key. The code that uses it must subscribe to `LiveConfig`.
    pub const fn live(mut self) -> Self {
        self.is_live = true;
        self
    }

    /// Returns the full name, `section.key`.
    pub fn path(&self) -> String {
        format!("{}.{}", self.section, self.name)
    }

    /// Returns the key's value in a serialized configuration.
    pub fn value_in<'a>(&self, table: &'a toml::Table) -> Option<&'a toml::Value> {
        table.get(self.section)?.get(self.name)
    }

    /// Returns the documentation for operators as one line, including the valid values.
    pub fn description(&self) -> String {
        let live = if self.is_live { "(live) " } else { "" };
        let mut text = format!("{live}{}", self.doc.trim());
        if let Some((min, max)) = self.range {
            text += &format!(" Range: {min} to {max}.");
        }
        if !self.choices.is_empty() {
            text += &format!(" One of `\"{}\"`.", self.choices.join("\"`, `\""));
        }
        text
    }
}

/// The type of a configuration value, used to parse environment variables and flags.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ValueType {
    String,
    StringList,
    Bool,
    Integer,
    Ratio,
}

impl ValueType {
    /// Describes the values of this type, to complete the phrase "the value is ...".
    pub fn phrase(self) -> &'static str {
        match self {
            Self::String => "a string",
            Self::StringList => "a list",
            Self::Bool => "true or false",
            Self::Integer => "an integer",
            Self::Ratio => "a number from 0 to 1",
        }
    }
}

/// A Rust type that a key can have.
pub(crate) trait Typed {
    const VALUE_TYPE: ValueType;
}

macro_rules! typed {
    ($($Type:ty => $variant:ident,)+) => {
        $(impl Typed for $Type {
            const VALUE_TYPE: ValueType = ValueType::$variant;
        })+
    };
}

typed! {
    String => String,
    SocketAddr => String,
    LogFormat => String,
    Vec<String> => StringList,
    bool => Bool,
    u32 => Integer,
    u64 => Integer,
    SampleRatio => Ratio,
}

/// Returns every key in order.
pub(crate) fn all() -> impl Iterator<Item = &'static Key> {
    SECTIONS.iter().flat_map(|section| section.keys)
}

/// Looks up a key by its section and name.
pub(crate) fn find(section: &str, name: &str) -> Option<&'static Key> {
    all().find(|key| key.section == section && key.name == name)
}

/// Returns the section names in order.
pub(crate) fn sections() -> impl Iterator<Item = &'static str> {
    SECTIONS.iter().map(|section| section.name)
}

/// Returns the names of the keys in `section`, in order.
pub(crate) fn section_keys(section: &str) -> impl Iterator<Item = &'static str> {
    all().filter(move |key| key.section == section).map(|key| key.name)
}

/// Returns the name of the environment variable that sets a key.
pub(crate) fn env_name(section: &str, key: &str) -> String {
    format!("ANTIPHON_{}_{}", section.to_uppercase(), key.to_uppercase())
}
