//! One leader in a term.

use std::collections::BTreeMap;

use super::Found;

/// The rule's name.
pub const RULE: &str = "election safety";

/// One life of a node's process: what it knew as a leader ends with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Life {
    /// The node.
    pub node: usize,
    /// The number of the process among all.
    pub life: u64,
}

/// Who led a group in which term.
#[derive(Debug, Default)]
pub struct Leaders {
    by_term: BTreeMap<u64, Life>,
}

impl Leaders {
    /// A process says that it leads in a term.
    ///
    /// # Errors
    /// When another one led in that term, be it an earlier one of the same node.
    pub fn leads(&mut self, life: Life, term: u64) -> Found {
        let node = life.node;
        match self.by_term.insert(term, life) {
            Some(other) if other.node != node => {
                let seen = format!("node {node} leads, and node {} did", other.node);
                Err((RULE, seen))
            }
            Some(other) if other != life => {
                let seen = format!("node {node} leads, and did before its process had ended");
                Err((RULE, seen))
            }
            _ => Ok(()),
        }
    }

    /// Terms in which somebody led.
    #[must_use]
    pub fn terms(&self) -> u64 {
        self.by_term.len() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Life = Life { node: 0, life: 3 };

    #[test]
    fn one_process_may_lead_in_a_term_and_say_so_again() {
        let mut leaders = Leaders::default();
        assert_eq!(leaders.leads(FIRST, 5), Ok(()));
        assert_eq!(leaders.leads(FIRST, 5), Ok(()));
        assert_eq!(leaders.leads(Life { node: 1, life: 4 }, 6), Ok(()));
        assert_eq!(leaders.terms(), 2);
    }

    #[test]
    fn two_leaders_in_a_term_are_found_also_where_both_are_one_node() {
        for (node, life) in [(1, 4), (0, 4)] {
            let mut leaders = Leaders::default();
            assert_eq!(leaders.leads(FIRST, 5), Ok(()));
            let (rule, _) = leaders.leads(Life { node, life }, 5).unwrap_err();
            assert_eq!(rule, RULE);
        }
    }
}
