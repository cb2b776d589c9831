//! Combines the metrics of the engine and of the services into one page and one reference.

#[cfg(test)]
mod deploy_test;
#[cfg(test)]
mod table_test;

use kit::Runner;
use node::bootstrap::api_tls::{self, CertificateExpiry};
use node::status::metrics::MetricsCollector;
use platform::telemetry::metrics::MetricDesc;

/// The metrics that the API port and each service crate declare.
const SERVICE_METRICS: &[&[MetricDesc]] = &[
    api_tls::METRICS,
    cluster::cells::reads::METRICS,
    kit::METRICS,
    self_service::assist::METRICS,
    files::METRICS,
    admin::audit::METRICS,
    admin::backup::METRICS,
    self_service::bots::METRICS,
    channels::METRICS,
    admin::retention::METRICS,
    voice::METRICS,
    admin::webhooks::METRICS,
];

/// Returns every metric that a node exports.
pub fn table() -> Vec<MetricDesc> {
    [node::status::metrics::table(), SERVICE_METRICS.concat()].concat()
}

/// Returns the metrics reference as Markdown.
pub fn reference() -> String {
    node::status::metrics::reference_markdown(&table())
}

/// Renders the metrics page.
pub(crate) async fn render(
    engine: &MetricsCollector,
    runner: &Runner,
    certificate: &CertificateExpiry,
    is_ready: bool,
) -> String {
    let mut page = engine.collect(is_ready).await;
    // A registry omits labeled metrics until their first sample.
    for desc in SERVICE_METRICS.iter().copied().flatten() {
        page.metric(desc);
    }
    runner.write_metrics(&mut page);
    certificate.write_metrics(&mut page);
    page.into_text()
}
