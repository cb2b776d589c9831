//! Integration tests of the fuzz targets and the script that runs them.

mod corpus;
mod script;
