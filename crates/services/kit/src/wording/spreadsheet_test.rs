//! Tests of the escaping of formulas.

use crate::wording::spreadsheet::escape_formula;

#[test]
fn csv_has_no_formula_under_any_list_separator() {
    for (name, escaped) in [
        ("x;=1+2;y", "x;'=1+2;y"),
        ("x,+1;@a;-b", "x,'+1;'@a;'-b"),
        ("  =1", "'  =1"),
        ("x; \"=1", "x;' \"=1"),
        ("\t=1\r\n=2", " '=1  '=2"),
        ("＝1;\u{200b}＠a", "'＝1;'\u{200b}＠a"),
        ("-1+2", "'-1+2"),
        ("-12.5", "-12.5"),
        ("a-b; c=d", "a-b; c=d"),
    ] {
        assert_eq!(escape_formula(name), escaped);
    }
}
