//! Parser for labeled training phrases in CSV format, as exported by spreadsheets and used by
//! public data sets.
//!
//! Either every row is parsed or the first invalid row is reported. Phrases may contain quotes and
//! line breaks. The caller reads the file, and `intents` trains on the result.

/// A CSV row is missing its phrase or its intent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("row {row} is missing a phrase or an intent, expected phrase,intent")]
pub struct InvalidCsvRow {
    /// The 1-based row number, not counting empty rows.
    pub row: usize,
}

/// Parses CSV text into `(intent, phrase)` pairs. The last column is the intent and the column
/// before it is the phrase. The first row is treated as a header if no other row has the same
/// intent.
///
/// # Errors
/// Returns the number of the first row that is missing a phrase or an intent.
pub fn parse_training_csv(table: &str) -> Result<Vec<(String, String)>, InvalidCsvRow> {
    let table = table.strip_prefix('\u{feff}').unwrap_or(table);
    let rows = rows(table).into_iter();
    let rows = rows.filter(|row| row.iter().any(|field| !field.trim().is_empty()));
    let pair = |(at, mut row): (usize, Vec<String>)| {
        let intent = row.pop().unwrap_or_default().trim().to_owned();
        let phrase = row.pop().unwrap_or_default().trim().to_owned();
        if intent.is_empty() || phrase.is_empty() {
            Err(InvalidCsvRow { row: at + 1 })
        } else {
            Ok((intent, phrase))
        }
    };
    let mut pairs = rows.enumerate().map(pair).collect::<Result<Vec<_>, _>>()?;
    let has_header = pairs.split_first().is_some_and(|((first, _), others)| {
        let mut others = others.iter();
        others.all(|(intent, _)| intent != first)
    });
    if has_header {
        pairs.remove(0);
    }
    Ok(pairs)
}

/// Splits CSV text into rows of fields. Drops all quotation marks, including those inside a phrase,
/// because they do not affect its intent.
fn rows(table: &str) -> Vec<Vec<String>> {
    let table = table.replace('\r', "");
    let mut reader =
        csv::ReaderBuilder::new().has_headers(false).flexible(true).from_reader(table.as_bytes());
    let (mut rows, mut record, mut start) = (Vec::new(), csv::StringRecord::new(), 0);
    // Reading cannot fail, because the input is UTF-8 in memory and rows may have any length.
    while let Ok(true) = reader.read_record(&mut record) {
        let end = reader.position().byte() as usize;
        let source = table.get(start..end).unwrap_or_default();
        start = end;
        if has_unmatched_quote(source) {
            // `csv` tolerates this. A row with one field makes the caller report it.
            rows.push(vec![source.to_owned()]);
            continue;
        }
        // `csv` splits at a quoted comma unless the quote starts the field, as in `7, "a, b", c`.
        let mut row: Vec<String> = Vec::new();
        for field in &record {
            match row.last_mut() {
                Some(open) if has_unmatched_quote(open) && !source.contains("\"\"") => {
                    open.extend([",", field])
                }
                _ => row.push(field.to_owned()),
            }
        }
        rows.push(row.iter().map(|field| field.replace('"', "")).collect());
    }
    rows
}

fn has_unmatched_quote(text: &str) -> bool {
    text.matches('"').count() % 2 == 1
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(table: &str) -> Vec<(String, String)> {
        parse_training_csv(table).unwrap()
    }

    fn pair(intent: &str, phrase: &str) -> (String, String) {
        (intent.to_owned(), phrase.to_owned())
    }

    #[test]
    fn parses_commas_and_line_breaks_inside_quoted_phrases() {
        let table =
            "text,category\r\n\"Hello, where\nis my \"\"card\"\"?\",card\r\n我的卡呢,card\r\n\r\n";
        let read = [pair("card", "Hello, where\nis my card?"), pair("card", "我的卡呢")];
        assert_eq!(pairs(table), read);
    }

    #[test]
    fn quotes_may_start_inside_a_field_or_be_escaped() {
        let table = "7, \"hello, you\", greeting\n\"my 5\"\" phone\",greeting";
        let read = [pair("greeting", "hello, you"), pair("greeting", "my 5 phone")];
        assert_eq!(pairs(table), read);
    }

    #[test]
    fn first_row_is_data_if_its_intent_recurs() {
        let read = [pair("refund", "money back"), pair("refund", "pay it back")];
        assert_eq!(pairs("money back,refund\n7,pay it back,refund"), read);
    }

    #[test]
    fn row_without_intent_is_reported() {
        assert_eq!(
            parse_training_csv("money back,refund\n\npay it back"),
            Err(InvalidCsvRow { row: 2 })
        );
        let half = "money back,refund\nmy 5\" phone broke,repair\npay it back,refund";
        assert_eq!(parse_training_csv(half), Err(InvalidCsvRow { row: 2 }));
    }
}
