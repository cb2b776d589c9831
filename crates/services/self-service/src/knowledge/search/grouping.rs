//! Groups questions that ask for the same thing.
//!
//! A question is a TF-IDF vector of its significant words. The two groups whose members are most
//! similar on average are merged first (average linkage), so a vague question cannot attract others
//! before they have found their closer matches. Memory grows with the square of the questions.

use std::collections::{BTreeMap, BTreeSet};

use crate::knowledge::search::wording::{is_stop_word, plain, significance};

/// The average cosine that two groups need to be merged. It is high because a mixed group misleads
/// an editor, while a subject that is split only takes longer to answer.
const SIMILARITY_MIN: f32 = 0.5;

fn significant_terms(question: &str) -> BTreeSet<String> {
    let terms = fulltext::words(&plain(question)).into_iter().map(|word| word.term);
    terms.filter(|term| !is_stop_word(term)).collect()
}

/// Returns the unit vector of each question.
fn vectors(questions: &[BTreeSet<String>]) -> Vec<Vec<(&str, f32)>> {
    let mut frequencies: BTreeMap<&str, f32> = BTreeMap::new();
    for term in questions.iter().flatten() {
        *frequencies.entry(term).or_default() += 1.0;
    }
    let total = questions.len() as f32;
    let squared_weight = |term: &String| {
        significance(term).powi(2) * (1.0 + (total / frequencies[term.as_str()]).ln())
    };
    let mut vectors = Vec::new();
    for terms in questions {
        let squared_length: f32 = terms.iter().map(squared_weight).sum();
        let weight = |term: &String| (squared_weight(term) / squared_length).sqrt();
        vectors.push(terms.iter().map(|term| (term.as_str(), weight(term))).collect());
    }
    vectors
}

/// Returns the cosine of each pair of unit vectors.
fn cosines(vectors: &[Vec<(&str, f32)>]) -> Vec<Vec<f32>> {
    let mut cosines = vec![vec![0.0; vectors.len()]; vectors.len()];
    let mut occurrences: BTreeMap<&str, Vec<(usize, f32)>> = BTreeMap::new();
    for (position, vector) in vectors.iter().enumerate() {
        for &(term, weight) in vector {
            let earlier = occurrences.entry(term).or_default();
            for &(other, other_weight) in earlier.iter() {
                cosines[position][other] += weight * other_weight;
                cosines[other][position] = cosines[position][other];
            }
            earlier.push((position, weight));
        }
    }
    cosines
}

/// Groups, each at the position of its first question.
struct Groups {
    members: Vec<Vec<usize>>,
    /// The average cosines between groups. Zero on the diagonal and for a group without members.
    similarities: Vec<Vec<f32>>,
}

impl Groups {
    /// Returns the most similar group, if it is similar enough. The first one wins a tie.
    fn nearest(&self, group: usize) -> Option<usize> {
        let others = self.similarities[group].iter().enumerate();
        let similar = others.filter(|(_, similarity)| **similarity >= SIMILARITY_MIN);
        similar.min_by(|a, b| b.1.total_cmp(a.1)).map(|(other, _)| other)
    }

    /// Follows the nearest groups from `start` to two that are nearest to each other. It cannot go
    /// in circles, because the similarities are symmetric and ties have a fixed order.
    fn mutual_pair(&self, start: usize) -> Option<(usize, usize)> {
        let (mut previous, mut current) = (start, self.nearest(start)?);
        loop {
            let next = self.nearest(current)?;
            if next == previous {
                return Some((previous.min(current), previous.max(current)));
            }
            (previous, current) = (current, next);
        }
    }

    fn merge(&mut self, kept: usize, absorbed: usize) {
        let moved = std::mem::take(&mut self.members[absorbed]);
        let share = moved.len() as f32 / (moved.len() + self.members[kept].len()) as f32;
        self.members[kept].extend(moved);
        self.members[kept].sort_unstable();
        self.similarities[absorbed].fill(0.0);
        for row in &mut self.similarities {
            row[kept] += share * (row[absorbed] - row[kept]);
            row[absorbed] = 0.0;
        }
        self.similarities[kept][kept] = 0.0;
        self.similarities[kept] = self.similarities.iter().map(|row| row[kept]).collect();
    }
}

/// Returns the positions of the questions of each group, in their given order.
pub(crate) fn group<'a>(questions: impl Iterator<Item = &'a str>) -> Vec<Vec<usize>> {
    let questions = Vec::from_iter(questions.map(significant_terms));
    let mut groups = Groups {
        members: (0..questions.len()).map(|position| vec![position]).collect(),
        similarities: cosines(&vectors(&questions)),
    };
    for start in 0..questions.len() {
        while let Some((kept, absorbed)) = groups.mutual_pair(start) {
            groups.merge(kept, absorbed);
        }
    }
    groups.members.retain(|members| !members.is_empty());
    groups.members
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn questions_are_grouped_by_subject_and_not_by_their_common_words() {
        let questions = [
            "do i need a visa for japan",
            "do i need a wheelchair",
            "japan visa requirements",
            "请问可以开发票吗",
            "wheelchairs at the airport",
            "怎么开发票",
            "请问可以带宠物吗",
            "can you",
        ];
        let expected = [vec![0, 2], vec![1, 4], vec![3, 5], vec![6], vec![7]];
        assert_eq!(group(questions.into_iter()), expected);
    }

    #[test]
    fn the_subject_outweighs_the_frame() {
        let questions = [
            "coupon not working",
            "login not working",
            "where do i put my promo code",
            "i can't log in",
        ];
        assert_eq!(group(questions.into_iter()), [[0, 2], [1, 3]]);
    }

    #[test]
    fn a_question_waits_for_its_closest_match() {
        let questions = ["card", "card stolen abroad", "stolen abroad", "visa", "wheelchair"];
        assert_eq!(group(questions.into_iter()), [vec![0], vec![1, 2], vec![3], vec![4]]);
    }

    #[test]
    fn equally_similar_questions_form_one_group() {
        let questions = ["my luggage", "the baggage", "baggage please", "luggage"];
        assert_eq!(group(questions.into_iter()), [[0, 1, 2, 3]]);
    }
}
