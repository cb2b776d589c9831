//! Tests of the rendering of reports, and of the documentation of the measures.

use crate::reporting::export::format_value;
use crate::reporting::measures::MEASURES;
use crate::reporting::v1::ReportUnit;

#[test]
fn reference_page_has_exactly_the_measures_and_their_definitions() {
    let page = include_str!("../../../../../../docs/reference/measures.md");
    let (history, _) = page.split_once("## Live values").unwrap();
    // The page wraps its lines.
    let text = Vec::from_iter(history.split_whitespace()).join(" ");
    for measure in &MEASURES {
        let entry = format!("### `{}` **{}.** {}", measure.id, measure.name, measure.definition);
        assert!(text.contains(&entry), "docs/reference/measures.md lacks\n{entry}");
    }
    assert_eq!(text.matches("### `").count(), MEASURES.len());
}

/// The console shows the catalog's texts, while exports and the CLI show those of [`MEASURES`].
#[test]
fn english_catalog_has_every_name_and_definition() {
    let file = kit::wording::locales::json("en").unwrap();
    let catalog = String::from_utf8_lossy(&file.data);
    for measure in &MEASURES {
        for (kind, text) in [("measure", measure.name), ("definition", measure.definition)] {
            let entry = format!(r#""{kind}-{}": "{text}""#, measure.id);
            assert!(catalog.contains(&entry), "locales/en.json lacks\n{entry}");
        }
    }
}

#[test]
fn values_are_formatted_by_unit() {
    assert_eq!(format_value(ReportUnit::Count, 1200.0), "1200");
    assert_eq!(format_value(ReportUnit::Ratio, 0.819), "81.9%");
    assert_eq!(format_value(ReportUnit::Score, 4.25), "4.25");
    assert_eq!(format_value(ReportUnit::Seconds, 244.6), "4:05");
    assert_eq!(format_value(ReportUnit::Seconds, 3_725.0), "1:02:05");
}
