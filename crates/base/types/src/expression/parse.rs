//! A recursive descent parser for conditions.
//!
//! It terminates on every input and reports the first error with its location. The tokenizer is in
//! `tokens`.

use std::ops::Range;

use super::tokens::{SpannedToken, Token, error_at, tokens};
use super::{
    Attribute, AttributeRef, DEPTH_MAX, ExprNode, ExpressionError, Relation, SOURCE_BYTES_MAX,
    ValueType,
};
use crate::text::suggest::nearest;

type Parsed<T> = Result<T, ExpressionError>;

pub(super) fn parse<A: Attribute>(source: &str) -> Parsed<(ExprNode<A>, Vec<AttributeRef<A>>)> {
    if source.len() > SOURCE_BYTES_MAX {
        let problem = format!("a condition can be at most {SOURCE_BYTES_MAX} bytes long");
        let excess = source.floor_char_boundary(SOURCE_BYTES_MAX)..source.len();
        return Err(error_at(excess, problem));
    }
    let mut parser = Parser {
        tokens: tokens(source)?,
        next: 0,
        end: source.len(),
        depth: 0,
        references: Vec::new(),
    };
    let root = parser.any()?;
    match parser.peek() {
        None => Ok((root, parser.references)),
        Some(_) => Err(parser.unexpected("\"and\", \"or\" or the end of the condition")),
    }
}

struct Parser<A> {
    tokens: Vec<SpannedToken>,
    next: usize,
    end: usize,
    depth: usize,
    references: Vec<AttributeRef<A>>,
}

/// An operand of a comparison.
enum Operand<A> {
    Attribute(A, ValueType, Range<usize>),
    Number(u64, Range<usize>),
    Text(Box<str>, Range<usize>),
    List(List, Range<usize>),
}

enum List {
    Numbers(Box<[u64]>),
    Texts(Vec<(Box<str>, Range<usize>)>),
}

/// The operator of a comparison.
enum ComparisonOp {
    Relation(Relation),
    In,
    Has,
}

impl<A: Attribute> Parser<A> {
    fn peek(&self) -> Option<&Token> {
        self.tokens.get(self.next).map(|(token, _)| token)
    }

    /// Returns the byte range of the next token, or an empty range at the end of the source.
    fn span(&self) -> Range<usize> {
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
        error_at(self.span(), problem)
    }

    fn any(&mut self) -> Parsed<ExprNode<A>> {
        self.joined("or", Self::all, ExprNode::Any)
    }

    fn all(&mut self) -> Parsed<ExprNode<A>> {
        self.joined("and", Self::not, ExprNode::All)
    }

    fn joined(
        &mut self,
        word: &str,
        part: fn(&mut Self) -> Parsed<ExprNode<A>>,
        join: fn(Box<[ExprNode<A>]>) -> ExprNode<A>,
    ) -> Parsed<ExprNode<A>> {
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

    fn not(&mut self) -> Parsed<ExprNode<A>> {
        let at = self.span();
        let is_not = self.take_word("not");
        if !is_not && !self.take(&Token::Open) {
            return self.comparison();
        }
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            let problem = format!("conditions can be nested at most {DEPTH_MAX} levels deep");
            return Err(error_at(at, problem));
        }
        let found = if is_not {
            ExprNode::Not(Box::new(self.not()?))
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

    fn comparison(&mut self) -> Parsed<ExprNode<A>> {
        let left = self.operand()?;
        let at = self.span();
        let operator = self.operator()?;
        let right = self.operand()?;
        let node = match (left, operator, right) {
            (Operand::Attribute(attribute, kind, _), ComparisonOp::Relation(relation), value) => {
                self.compare_with_value(attribute, kind, relation, value)?
            }
            (value, ComparisonOp::Relation(relation), Operand::Attribute(attribute, kind, _)) => {
                self.compare_with_value(attribute, kind, relation.flipped(), value)?
            }
            (Operand::Attribute(attribute, kind, _), ComparisonOp::In, Operand::List(list, _)) => {
                self.one_of(attribute, kind, list, at)?
            }
            (Operand::Attribute(set, kind, _), ComparisonOp::Has, Operand::Text(text, span))
            | (Operand::Text(text, span), ComparisonOp::In, Operand::Attribute(set, kind, _)) => {
                if kind != ValueType::TextSet {
                    return Err(error_at(at, "this attribute is not a set; compare it with =="));
                }
                let text = self.literal(&set, &text, span);
                ExprNode::Has(set, text)
            }
            (_, ComparisonOp::Has, _) => {
                let problem = "\"has\" needs a set on the left and a string on the right: tags has \"refunds\"";
                return Err(error_at(at, problem));
            }
            (_, ComparisonOp::In, _) => {
                let problem = "\"in\" needs an attribute and a list, or a string and a set: site in [\"fra\", \"iad\"]";
                return Err(error_at(at, problem));
            }
            _ => {
                return Err(error_at(at, "one side of a comparison must be an attribute"));
            }
        };
        Ok(node)
    }

    fn operator(&mut self) -> Parsed<ComparisonOp> {
        let found = match self.peek() {
            Some(Token::Relation(relation)) => ComparisonOp::Relation(*relation),
            Some(Token::Word(word)) if **word == *"in" => ComparisonOp::In,
            Some(Token::Word(word)) if **word == *"has" => ComparisonOp::Has,
            _ => return Err(self.unexpected("a comparison such as ==, >=, in or has")),
        };
        self.next += 1;
        Ok(found)
    }

    /// Type-checks and builds the comparison of an attribute with a single value.
    fn compare_with_value(
        &mut self,
        attribute: A,
        kind: ValueType,
        relation: Relation,
        value: Operand<A>,
    ) -> Parsed<ExprNode<A>> {
        match (kind, value) {
            (ValueType::Number, Operand::Number(number, _)) => {
                Ok(ExprNode::Number(attribute, relation, number))
            }
            (ValueType::Text, Operand::Text(text, at)) => {
                let text = self.literal(&attribute, &text, at.clone());
                match relation {
                    Relation::Equal => Ok(ExprNode::Text(attribute, text)),
                    Relation::Unequal => {
                        Ok(ExprNode::Not(Box::new(ExprNode::Text(attribute, text))))
                    }
                    _ => Err(error_at(at, "strings can only be compared with == and !=")),
                }
            }
            (ValueType::TextSet, Operand::Text(_, at)) => {
                Err(error_at(at, "use \"has\" to test a set: tags has \"refunds\""))
            }
            (ValueType::Number, Operand::Text(_, at)) => {
                Err(error_at(at, "expected a number without quotes"))
            }
            (_, Operand::Number(_, at)) => Err(error_at(at, "expected a quoted string")),
            (_, Operand::List(_, at)) => {
                Err(error_at(at, "use \"in\" to test a list: site in [\"fra\"]"))
            }
            (_, Operand::Attribute(_, _, at)) => {
                let problem = "an attribute must be compared with a value; put strings in quotes";
                Err(error_at(at, problem))
            }
        }
    }

    fn one_of(
        &mut self,
        attribute: A,
        kind: ValueType,
        list: List,
        at: Range<usize>,
    ) -> Parsed<ExprNode<A>> {
        match (kind, list) {
            (ValueType::Number, List::Numbers(numbers)) => {
                Ok(ExprNode::NumberIn(attribute, numbers))
            }
            (ValueType::Text, List::Texts(texts)) => {
                let texts = texts.into_iter();
                let texts: Box<[_]> =
                    texts.map(|(text, span)| self.literal(&attribute, &text, span)).collect();
                Ok(ExprNode::TextIn(attribute, texts))
            }
            (ValueType::TextSet, _) => {
                Err(error_at(at, "use \"has\" to test a set: tags has \"refunds\""))
            }
            (ValueType::Number, _) => {
                Err(error_at(at, "the list must contain numbers without quotes"))
            }
            (ValueType::Text, _) => Err(error_at(at, "the list must contain quoted strings")),
        }
    }

    /// Normalizes a string that `attribute` is compared with, and records the reference.
    fn literal(&mut self, attribute: &A, text: &str, at: Range<usize>) -> Box<str> {
        let text = attribute.normalize(text);
        self.references.push(AttributeRef {
            attribute: attribute.clone(),
            text: Some(text.clone()),
            at,
        });
        text
    }

    fn operand(&mut self) -> Parsed<Operand<A>> {
        let Some((token, at)) = self.tokens.get(self.next).cloned() else {
            return Err(self.unexpected("an attribute or a value"));
        };
        match token {
            Token::Word(name) => self.attribute(&name, at),
            Token::Number(number) => {
                self.next += 1;
                Ok(Operand::Number(number, at))
            }
            Token::Text(text) => {
                self.next += 1;
                Ok(Operand::Text(text, at))
            }
            Token::OpenList => self.list(at),
            _ => Err(self.unexpected("an attribute or a value")),
        }
    }

    fn attribute(&mut self, name: &str, mut at: Range<usize>) -> Parsed<Operand<A>> {
        self.next += 1;
        let mut member = None;
        if self.take(&Token::Dot) {
            let (Some(Token::Word(text) | Token::Text(text)), span) =
                (self.peek().cloned(), self.span())
            else {
                return Err(self.unexpected("a name after the dot"));
            };
            self.next += 1;
            at.end = span.end;
            member = Some(text);
        }
        if let Some((attribute, kind)) = A::lookup(name, member.as_deref()) {
            self.references.push(AttributeRef {
                attribute: attribute.clone(),
                text: None,
                at: at.clone(),
            });
            return Ok(Operand::Attribute(attribute, kind, at));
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

    fn list(&mut self, begin: Range<usize>) -> Parsed<Operand<A>> {
        self.next += 1;
        let (mut numbers, mut texts) = (Vec::new(), Vec::new());
        loop {
            let at = self.span();
            match self.peek().cloned() {
                Some(Token::Number(number)) if texts.is_empty() => numbers.push(number),
                Some(Token::Text(text)) if numbers.is_empty() => texts.push((text, at)),
                _ => return Err(self.unexpected("a value of the same type")),
            }
            self.next += 1;
            if self.take(&Token::Comma) {
                continue;
            }
            let end = self.span().end;
            if !self.take(&Token::CloseList) {
                return Err(self.unexpected("\",\" or \"]\""));
            }
            let list =
                if numbers.is_empty() { List::Texts(texts) } else { List::Numbers(numbers.into()) };
            return Ok(Operand::List(list, begin.start..end));
        }
    }
}
