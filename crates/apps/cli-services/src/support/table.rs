//! Table layout and formatting of durations, percentages and counts.
//!
//! The output is plain text, and every cell is readable without color. Each command orders its own
//! rows.

use comfy_table::{CellAlignment, presets};
use types::time_units::DAY_MS;

use crate::support::output::sanitize;

/// A table in which every row takes exactly one line, whatever its cells contain.
pub struct Table(comfy_table::Table);

impl Table {
    /// Appends a row.
    pub fn add_row(&mut self, cells: impl IntoIterator<Item = impl AsRef<str>>) {
        let mut row = Vec::new();
        for cell in cells {
            row.push(sanitize(cell.as_ref()));
        }
        self.push(row);
    }

    fn push(&mut self, row: Vec<String>) {
        self.0.add_row(row);
    }
}

/// Creates a table with the given column headings. A heading that ends in `>` makes its column
/// right-aligned.
pub fn new_table(names: &[&str]) -> Table {
    let mut table = comfy_table::Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(names.iter().map(|name| name.trim_end_matches('>')));
    for (at, name) in names.iter().enumerate() {
        if let Some(column) = table.column_mut(at) {
            column.set_padding((0, 2));
            if name.ends_with('>') {
                column.set_cell_alignment(CellAlignment::Right);
            }
        }
    }
    Table(table)
}

/// Renders a table with every line indented by two spaces.
pub fn render_table(table: &Table) -> String {
    // `comfy_table` adds its own reset after a styled cell, which would be escaped on output.
    let lines = table.0.lines().map(|row| row.replace("\x1b[0m", ""));
    lines.map(|row| format!("  {}\n", row.trim_end())).collect()
}

/// Formats milliseconds as `0:38` or `2:05:11`. Returns `-` for zero.
pub fn format_clock(ms: u64) -> String {
    let seconds = ms / 1_000;
    let (hours, minutes, rest) = (seconds / 3_600, seconds / 60 % 60, seconds % 60);
    match (ms, hours) {
        (0, _) => "-".to_owned(),
        (_, 0) => format!("{minutes}:{rest:02}"),
        _ => format!("{hours}:{minutes:02}:{rest:02}"),
    }
}

/// Formats milliseconds in a single unit, such as `12 s`, `4 min`, `3 h` or `9 d`.
pub fn format_duration(ms: u64) -> String {
    match ms / 1_000 {
        seconds if seconds < 60 => format!("{seconds} s"),
        seconds if seconds < 3_600 => format!("{} min", seconds / 60),
        seconds if seconds < 172_800 => format!("{} h", seconds / 3_600),
        seconds => format!("{} d", seconds / 86_400),
    }
}

/// Formats elapsed milliseconds as `just now` or `4 min ago`.
pub fn format_ago(ms: u64) -> String {
    match ms {
        0..1_000 => "just now".to_owned(),
        ms => format!("{} ago", format_duration(ms)),
    }
}

/// Formats a UTC day, counted from 1970-01-01, relative to now: `today` or `1 day ago`. Returns `-`
/// for 0, which means unset.
pub fn format_days_ago(day: u32, now_ms: u64) -> String {
    if day == 0 {
        return "-".to_owned();
    }
    match (now_ms / DAY_MS).saturating_sub(u64::from(day)) {
        0 => "today".to_owned(),
        1 => "1 day ago".to_owned(),
        days => format!("{days} days ago"),
    }
}

/// Formats basis points as a percentage, such as `91.2%`. Returns `-` for `None`.
pub fn format_percent(basis_points: Option<u32>) -> String {
    match basis_points {
        Some(points) => format!("{}.{}%", points / 100, points % 100 / 10),
        None => "-".to_owned(),
    }
}

/// Formats `part` as a whole percentage of `total`, such as `75%`. Returns `-` if `total` is zero.
pub fn format_ratio(part: u64, total: u64) -> String {
    let share = (100 * part).checked_div(total);
    share.map_or_else(|| "-".to_owned(), |share| format!("{share}%"))
}

/// Formats a number with its digits in groups of three, such as `1 204 331`.
pub fn format_number(number: u64) -> String {
    let digits = number.to_string();
    let groups: Vec<&str> = digits
        .as_bytes()
        .rchunks(3)
        .rev()
        .map(|group| std::str::from_utf8(group).unwrap_or_default())
        .collect();
    groups.join(" ")
}

/// Formats a count with the singular or plural noun, such as `1 node` or `1 204 nodes`.
pub fn pluralize(number: u64, singular: &str, plural: &str) -> String {
    let noun = if number == 1 { singular } else { plural };
    format!("{} {noun}", format_number(number))
}

/// Sanitizes `text` and truncates it to at most `width` characters.
pub fn truncate(text: &str, width: usize) -> String {
    let clean = sanitize(text);
    if clean.chars().count() > width {
        clean.chars().take(width.saturating_sub(1)).chain(['…']).collect()
    } else {
        clean
    }
}

/// Formats `count`, or returns `-` if it is zero.
pub fn count_or_dash(count: impl Into<u64>) -> String {
    match count.into() {
        0 => "-".to_owned(),
        count => count.to_string(),
    }
}

/// Returns `text`, or `-` if it is empty.
pub fn or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_durations_percentages_and_counts() {
        assert_eq!(
            [0, 9_999, 65_000, 7_511_000].map(format_clock),
            ["-", "0:09", "1:05", "2:05:11"]
        );
        assert_eq!(
            [5_000, 240_000, 10_800_000, 777_600_000].map(format_duration),
            ["5 s", "4 min", "3 h", "9 d"]
        );
        assert_eq!([999, 1_000].map(format_ago), ["just now", "1 s ago"]);
        assert_eq!(pluralize(1, "node", "nodes"), "1 node");
        assert_eq!(pluralize(0, "node", "nodes"), "0 nodes");
        assert_eq!([Some(9_128), Some(10_000), None].map(format_percent), ["91.2%", "100.0%", "-"]);
        assert_eq!([7, 1_000, 1_204_331].map(format_number), ["7", "1 000", "1 204 331"]);
    }

    #[test]
    fn truncates_on_character_boundaries() {
        assert_eq!(truncate("退款多久到账", 4), "退款多…");
        assert_eq!(truncate("a\nb", 4), "a b");
    }

    #[test]
    fn aligns_columns_and_right_aligns_numbers() {
        let mut table = new_table(&["QUEUE", "WAITING>"]);
        table.add_row(["refunds", "12"]);
        table.add_row(["x", "7"]);
        assert_eq!(
            render_table(&table),
            "  QUEUE    WAITING\n  refunds       12\n  x              7\n"
        );
    }

    #[test]
    fn cells_cannot_add_rows_and_styles_have_no_width() {
        let mut table = new_table(&["STATUS", "N"]);
        table.add_row(["a\n\x1b[2J", "1"]);
        table.add_row([&crate::support::output::styled("32", "up"), "2"]);
        assert_eq!(
            crate::support::output::encode(&render_table(&table)),
            "  STATUS       N\n  a \\u001b[2J  1\n  \x1b[32mup\x1b[0m           2\n"
        );
    }
}
