//! Tests of what every RPC and every record kind must keep to, and the pages generated from them.

mod audit_test;
mod console_reference_test;
mod golden_records_test;
mod paging_test;
mod reference_test;
mod resident_kinds_test;
mod writes_test;
