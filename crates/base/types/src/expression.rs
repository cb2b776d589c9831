//! A small typed language for conditions, such as `skill.travel >= 3 and site in ["fra", "iad"]`.
//!
//! A compiled expression is well typed. Evaluating it does not allocate and takes a bounded number
//! of steps. The available attributes are defined in `routing_config`.
//!
//! From lowest to highest precedence, the operators are `or`, `and`, `not` and comparisons.
//! Parentheses group. A comparison has an attribute on one side and a literal on the other:
//!
//! - Numbers support `==`, `!=`, `<`, `<=`, `>` and `>=`.
//! - Strings support `==` and `!=`.
//! - `site in ["fra", "iad"]` tests whether a value is in a list.
//! - `tags has "refunds"` and `"refunds" in tags` test whether a set contains a string.

#[cfg(test)]
mod expression_test;
mod parse;
mod tokens;

use std::fmt;
use std::ops::Range;

use serde::{Serialize, Serializer};

/// Maximum length of a condition, in bytes.
pub const SOURCE_BYTES_MAX: usize = 1_024;
/// Maximum nesting depth of parentheses and `not`.
pub const DEPTH_MAX: usize = 16;

/// The type of an attribute's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueType {
    /// A non-negative integer.
    Number,
    /// A string.
    Text,
    /// A set of strings.
    TextSet,
}

/// The attributes that conditions can use for one type of subject.
pub trait Attribute: Sized + Clone + PartialEq + fmt::Debug {
    /// All names that `lookup` accepts, used for suggestions. A name that requires a member ends in
    /// a dot, such as `skill.`.
    const NAMES: &'static [&'static str];

    /// Resolves `name` or `name.member` to an attribute and its type. Returns `None` if there is no
    /// such attribute.
    fn lookup(name: &str, member: Option<&str>) -> Option<(Self, ValueType)>;

    /// Returns the normal form of a string that this attribute is compared with. It must equal the
    /// form in which the attribute's values are stored.
    fn normalize(&self, literal: &str) -> Box<str> {
        literal.into()
    }
}

/// A value that conditions are evaluated against, such as an agent or a conversation. Each method
/// is called only for attributes of its type.
pub trait Subject<A> {
    /// Returns the value of a number attribute, or 0 if the subject does not have it.
    fn number(&self, attribute: &A) -> u64;
    /// Returns the value of a string attribute, or an empty string if the subject does not have it.
    fn text(&self, attribute: &A) -> &str;
    /// Returns true if a set attribute contains `text`.
    fn has(&self, attribute: &A, text: &str) -> bool;
}

/// A compiled condition. Two expressions are equal if their source texts are equal.
#[derive(Clone)]
pub struct Expression<A> {
    source: Box<str>,
    root: ExprNode<A>,
}

/// A syntax or type error in a condition.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{problem}")]
pub struct ExpressionError {
    /// The byte range of the error in the source.
    pub at: Range<usize>,
    /// A description of the error and what was expected.
    pub problem: String,
    /// A similar known name, for a "did you mean" hint.
    pub suggestion: Option<String>,
}

/// A use of an attribute in a condition, or of a string that the attribute is compared with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttributeRef<A> {
    /// The attribute that is used.
    pub attribute: A,
    /// The string that the attribute is compared with, or `None` if this refers to the attribute
    /// name itself.
    pub text: Option<Box<str>>,
    /// The byte range in the source.
    pub at: Range<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Relation {
    Equal,
    Unequal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

#[derive(Debug, Clone)]
enum ExprNode<A> {
    Any(Box<[ExprNode<A>]>),
    All(Box<[ExprNode<A>]>),
    Not(Box<ExprNode<A>>),
    Number(A, Relation, u64),
    NumberIn(A, Box<[u64]>),
    Text(A, Box<str>),
    TextIn(A, Box<[Box<str>]>),
    Has(A, Box<str>),
}

impl<A: Attribute> Expression<A> {
    /// Compiles a condition.
    ///
    /// # Errors
    /// Returns the first syntax or type error, with its location and what was expected.
    pub fn compile(source: &str) -> Result<Self, ExpressionError> {
        let (root, _) = parse::parse(source)?;
        Ok(Self { source: source.into(), root })
    }

    /// Returns the source text of the condition.
    pub fn source(&self) -> &str {
        &self.source
    }

    /// Returns the attributes and strings that the condition refers to, so that callers can check
    /// that they are defined.
    pub fn references(&self) -> Vec<AttributeRef<A>> {
        parse::parse(&self.source).map_or_else(|_| Vec::new(), |(_, references)| references)
    }

    /// Evaluates the condition for `subject`.
    pub fn evaluate(&self, subject: &impl Subject<A>) -> bool {
        self.root.evaluate(subject)
    }
}

impl<A> ExprNode<A> {
    fn evaluate(&self, subject: &impl Subject<A>) -> bool {
        match self {
            Self::Any(nodes) => nodes.iter().any(|node| node.evaluate(subject)),
            Self::All(nodes) => nodes.iter().all(|node| node.evaluate(subject)),
            Self::Not(node) => !node.evaluate(subject),
            Self::Number(attribute, relation, value) => {
                relation.evaluate(subject.number(attribute), *value)
            }
            Self::NumberIn(attribute, values) => values.contains(&subject.number(attribute)),
            Self::Text(attribute, text) => subject.text(attribute) == &**text,
            Self::TextIn(attribute, texts) => {
                let found = subject.text(attribute);
                texts.iter().any(|text| **text == *found)
            }
            Self::Has(attribute, text) => subject.has(attribute, text),
        }
    }
}

impl Relation {
    fn evaluate(self, left: u64, right: u64) -> bool {
        match self {
            Self::Equal => left == right,
            Self::Unequal => left != right,
            Self::Less => left < right,
            Self::LessOrEqual => left <= right,
            Self::Greater => left > right,
            Self::GreaterOrEqual => left >= right,
        }
    }

    /// Returns the equivalent relation with the operands swapped.
    fn flipped(self) -> Self {
        match self {
            Self::Less => Self::Greater,
            Self::LessOrEqual => Self::GreaterOrEqual,
            Self::Greater => Self::Less,
            Self::GreaterOrEqual => Self::LessOrEqual,
            same => same,
        }
    }
}

impl<A> fmt::Debug for Expression<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.source)
    }
}

impl<A> Serialize for Expression<A> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.source)
    }
}

impl<A> PartialEq for Expression<A> {
    fn eq(&self, other: &Self) -> bool {
        self.source == other.source
    }
}

impl<A> Eq for Expression<A> {}

impl<A> PartialOrd for Expression<A> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl<A> Ord for Expression<A> {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.source.cmp(&other.source)
    }
}
