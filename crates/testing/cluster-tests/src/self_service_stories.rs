//! Tests of articles, bots and language models in a running cluster.

mod assist;
mod bots;
mod knowledge;
