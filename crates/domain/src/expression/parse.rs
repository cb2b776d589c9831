//! A recursive descent parser for conditions.
//!
//! It terminates on every input and reports the first error with its location. The tokenizer is in
//! `tokens`.

use std::ops::Range;

use super::tokens::{Placed, Token, tokens, wrong};
use super::{
    Attribute, DEPTH_MAX, ExpressionError, Kind, Mention, Node, Relation, SOURCE_BYTES_MAX,
};
use crate::control::suggest::nearest;

type Parsed<T> = Result<T, ExpressionError>;

pub(super) fn parse<A: Attribute>(source: &str) -> Parsed<(Node<A>, Vec<Mention<A>>)> {
    if source.len() > SOURCE_BYTES_MAX {
        let problem = format!("a condition can be at most {SOURCE_BYTES_MAX} bytes long");
        return Err(wrong(SOURCE_BYTES_MAX..source.len(), problem));
    }
    let mut parser = Parser {
        tokens: tokens(source)?,
        next: 0,
        end: source.len(),
        depth: 0,
        mentions: Vec::new(),
    };
    let root = parser.any()?;
    match parser.peek() {
        None => Ok((root, parser.mentions)),
        Some(_) => Err(parser.unexpected("\"and\", \"or\" or the end of the condition")),
    }
}

struct Parser<A> {
    tokens: Vec<Placed>,
    next: usize,
    end: usize,
    depth: usize,
    mentions: Vec<Mention<A>>,
}

/// An operand of a comparison.
enum Side<A> {
    Attribute(A, Kind, Range<usize>),
    Number(u64, Range<usize>),
    Text(Box<str>, Range<usize>),
    List(List, Range<usize>),
}

enum List {
    Numbers(Box<[u64]>),
    Texts(Vec<(Box<str>, Range<usize>)>),
}

/// The operator of a comparison.
enum Between {
    Relation(Relation),
    In,
    Has,
}

impl<A: Attribute> Parser<A> {
    fn peek(&self) -> Option<&Token> {
        self.tokens.get(self.next).map(|(token, _)| token)
    }

    /// Returns the byte range of the next token, or an empty range at the end of the source.
    fn place(&self) -> Range<usize> {
        let next = self.tokens.get(self.next);
        next.map_or(self.end..self.end, |(_, at)| at.clone())
    }

    fn take(&mut self, wanted: &Token) -> bool {
        let found = self.peek() == Some(wanted);
        self.next += usize::from(found);
        found
    }

    fn take_word(&mut self, wanted: &str) -> bool {
        let found = matches!(self.peek(), Some(Token::Word(word)) if **word == *wanted);
        self.next += usize::from(found);
        found
    }

    fn unexpected(&self, wanted: &str) -> ExpressionError {
        let problem = match self.peek() {
            None => format!("expected {wanted}, but the condition ends here"),
            Some(_) => format!("expected {wanted}"),
        };
        wrong(self.place(), problem)
    }

    fn any(&mut self) -> Parsed<Node<A>> {
        self.joined("or", Self::all, Node::Any)
    }

    fn all(&mut self) -> Parsed<Node<A>> {
        self.joined("and", Self::not, Node::All)
    }

    fn joined(
        &mut self,
        word: &str,
        part: fn(&mut Self) -> Parsed<Node<A>>,
        join: fn(Box<[Node<A>]>) -> Node<A>,
    ) -> Parsed<Node<A>> {
        let first = part(self)?;
        if !self.take_word(word) {
            return Ok(first);
        }
        let mut nodes = vec![first, part(self)?];
        while self.take_word(word) {
            nodes.push(part(self)?);
        }
        Ok(join(nodes.into()))
    }

    fn not(&mut self) -> Parsed<Node<A>> {
        let at = self.place();
        let is_not = self.take_word("not");
        if !is_not && !self.take(&Token::Open) {
            return self.comparison();
        }
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            let problem = format!("conditions can be nested at most {DEPTH_MAX} levels deep");
            return Err(wrong(at, problem));
        }
        let found = if is_not {
            Node::Not(Box::new(self.not()?))
        } else {
            let inner = self.any()?;
            if !self.take(&Token::Close) {
                return Err(self.unexpected("\")\""));
            }
            inner
        };
        self.depth -= 1;
        Ok(found)
    }

    fn comparison(&mut self) -> Parsed<Node<A>> {
        let left = self.side()?;
        let at = self.place();
        let between = self.between()?;
        let right = self.side()?;
        let node = match (left, between, right) {
            (Side::Attribute(attribute, kind, _), Between::Relation(relation), value) => {
                self.compared(attribute, kind, relation, value)?
            }
            (value, Between::Relation(relation), Side::Attribute(attribute, kind, _)) => {
                self.compared(attribute, kind, relation.turned(), value)?
            }
            (Side::Attribute(attribute, kind, _), Between::In, Side::List(list, _)) => {
                self.one_of(attribute, kind, list, at)?
            }
            (Side::Attribute(set, kind, _), Between::Has, Side::Text(text, place))
            | (Side::Text(text, place), Between::In, Side::Attribute(set, kind, _)) => {
                if kind != Kind::Texts {
                    return Err(wrong(at, "this attribute is not a set; compare it with =="));
                }
                self.mention(&set, &text, place);
                Node::Has(set, text)
            }
            (_, Between::Has, _) => {
                let problem = "\"has\" needs a set on the left and a string on the right: tags has \"refunds\"";
                return Err(wrong(at, problem));
            }
            (_, Between::In, _) => {
                let problem = "\"in\" needs an attribute and a list, or a string and a set: site in [\"fra\", \"iad\"]";
                return Err(wrong(at, problem));
            }
            _ => {
                return Err(wrong(at, "one side of a comparison must be an attribute"));
            }
        };
        Ok(node)
    }

    fn between(&mut self) -> Parsed<Between> {
        let found = match self.peek() {
            Some(Token::Relation(relation)) => Between::Relation(*relation),
            Some(Token::Word(word)) if **word == *"in" => Between::In,
            Some(Token::Word(word)) if **word == *"has" => Between::Has,
            _ => return Err(self.unexpected("a comparison such as ==, >=, in or has")),
        };
        self.next += 1;
        Ok(found)
    }

    /// Type-checks and builds the comparison of an attribute with a single value.
    fn compared(
        &mut self,
        attribute: A,
        kind: Kind,
        relation: Relation,
        value: Side<A>,
    ) -> Parsed<Node<A>> {
        match (kind, value) {
            (Kind::Number, Side::Number(number, _)) => {
                Ok(Node::Number(attribute, relation, number))
            }
            (Kind::Text, Side::Text(text, at)) => {
                self.mention(&attribute, &text, at.clone());
                match relation {
                    Relation::Equal => Ok(Node::Text(attribute, text)),
                    Relation::Unequal => Ok(Node::Not(Box::new(Node::Text(attribute, text)))),
                    _ => Err(wrong(at, "strings can only be compared with == and !=")),
                }
            }
            (Kind::Texts, Side::Text(_, at)) => {
                Err(wrong(at, "use \"has\" to test a set: tags has \"refunds\""))
            }
            (Kind::Number, Side::Text(_, at)) => {
                Err(wrong(at, "expected a number without quotes"))
            }
            (_, Side::Number(_, at)) => Err(wrong(at, "expected a quoted string")),
            (_, Side::List(_, at)) => Err(wrong(at, "use \"in\" to test a list: site in [\"fra\"]")),
            (_, Side::Attribute(_, _, at)) => {
                let problem = "an attribute must be compared with a value; put strings in quotes";
                Err(wrong(at, problem))
            }
        }
    }

    fn one_of(
        &mut self,
        attribute: A,
        kind: Kind,
        list: List,
        at: Range<usize>,
    ) -> Parsed<Node<A>> {
        match (kind, list) {
            (Kind::Number, List::Numbers(numbers)) => Ok(Node::NumberIn(attribute, numbers)),
            (Kind::Text, List::Texts(texts)) => {
                for (text, place) in &texts {
                    self.mention(&attribute, text, place.clone());
                }
                let texts = texts.into_iter().map(|(text, _)| text);
                Ok(Node::TextIn(attribute, texts.collect()))
            }
            (Kind::Texts, _) => Err(wrong(at, "use \"has\" to test a set: tags has \"refunds\"")),
            (Kind::Number, _) => Err(wrong(at, "the list must contain numbers without quotes")),
            (Kind::Text, _) => Err(wrong(at, "the list must contain quoted strings")),
        }
    }

    fn mention(&mut self, attribute: &A, text: &str, at: Range<usize>) {
        self.mentions.push(Mention {
            attribute: attribute.clone(),
            text: Some(text.into()),
            at,
        });
    }

    fn side(&mut self) -> Parsed<Side<A>> {
        let Some((token, at)) = self.tokens.get(self.next).cloned() else {
            return Err(self.unexpected("an attribute or a value"));
        };
        match token {
            Token::Word(name) => self.attribute(&name, at),
            Token::Number(number) => {
                self.next += 1;
                Ok(Side::Number(number, at))
            }
            Token::Text(text) => {
                self.next += 1;
                Ok(Side::Text(text, at))
            }
            Token::OpenList => self.list(at),
            _ => Err(self.unexpected("an attribute or a value")),
        }
    }

    fn attribute(&mut self, name: &str, mut at: Range<usize>) -> Parsed<Side<A>> {
        self.next += 1;
        let mut member = None;
        if self.take(&Token::Dot) {
            let (Some(Token::Word(text) | Token::Text(text)), place) =
                (self.peek().cloned(), self.place())
            else {
                return Err(self.unexpected("a name after the dot"));
            };
            self.next += 1;
            at.end = place.end;
            member = Some(text);
        }
        if let Some((attribute, kind)) = A::named(name, member.as_deref()) {
            self.mentions.push(Mention {
                attribute: attribute.clone(),
                text: None,
                at: at.clone(),
            });
            return Ok(Side::Attribute(attribute, kind, at));
        }
        let known = A::NAMES.iter().map(|known| known.trim_end_matches('.'));
        let takes_member = A::NAMES.contains(&format!("{name}.").as_str());
        let problem = match (known.clone().any(|known| known == name), takes_member) {
            (true, true) => format!("\"{name}\" needs a name after a dot"),
            (true, false) => format!("\"{name}\" cannot be followed by a dot and a name"),
            (false, _) => format!(
                "unknown attribute \"{name}\"; the attributes are {}",
                A::NAMES.join(", ").replace(".,", ".NAME,")
            ),
        };
        Err(ExpressionError {
            at,
            problem,
            suggestion: nearest(name, known.filter(|known| *known != name)).map(str::to_owned),
        })
    }

    fn list(&mut self, begin: Range<usize>) -> Parsed<Side<A>> {
        self.next += 1;
        let (mut numbers, mut texts) = (Vec::new(), Vec::new());
        loop {
            let at = self.place();
            match self.peek().cloned() {
                Some(Token::Number(number)) if texts.is_empty() => numbers.push(number),
                Some(Token::Text(text)) if numbers.is_empty() => texts.push((text, at)),
                _ => return Err(self.unexpected("a value of the same type")),
            }
            self.next += 1;
            if self.take(&Token::Comma) {
                continue;
            }
            let end = self.place().end;
            if !self.take(&Token::CloseList) {
                return Err(self.unexpected("\",\" or \"]\""));
            }
            let list = match numbers.is_empty() {
                true => List::Texts(texts),
                false => List::Numbers(numbers.into()),
            };
            return Ok(Side::List(list, begin.start..end));
        }
    }
}
