//! Tests of the rendering of reports, and of the documentation of the measures.

use crate::export::format_value;
use crate::measures::MEASURES;
use crate::v1::ReportUnit;

#[test]
fn documentation_has_every_definition() {
    let page = include_str!("../../../../docs/how-to/reports.md");
    for measure in &MEASURES {
        let row = format!("| {} | `{}` | {} |", measure.name, measure.id, measure.definition);
        assert!(page.contains(&row), "docs/how-to/reports.md lacks\n{row}");
    }
}

/// The console shows the catalog's texts, while exports and the CLI show those of [`MEASURES`].
#[test]
fn english_catalog_has_every_name_and_definition() {
    let file = service_kit::locales::json("en").unwrap();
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
    assert_eq!(format_value(ReportUnit::Seconds, 244.6), "4:05");
    assert_eq!(format_value(ReportUnit::Seconds, 3_725.0), "1:02:05");
}
