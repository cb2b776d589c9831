//! `antiphon status --outside`: tests the cluster's addresses from this machine, as a browser uses them.
//!
//! This module decides which DNS records to test, and where each should lead. `probe` makes the
//! requests to one record, and `report` prints the findings.
//!
//! Invariant: the user's credential is never sent to the records, one of which may lead to a stranger.
//! A node proves that it belongs to the cluster by accepting a signed path.

mod probe;
mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use admin::addresses::v1::{Addresses, GetAddressesRequest, SiteAddress};
use cli_services::support::args::AddrArgs;
use cli_services::support::connection::{CliConnection, Target};
use cli_services::support::error::{CliError, Exit};
use cli_services::support::terminal::Terminal;
use client::api::GetStatusRequest;
use files::v1::CreateUploadCheckRequest;
use futures::future::join_all;
use reqwest::Certificate;

use self::probe::Probe;
use self::report::{Check, Finding, Verdict};

/// What the cluster says about itself, to compare with what the addresses lead to.
struct Expected {
    addresses: Addresses,
    /// The site of each node, by the node's name.
    node_sites: BTreeMap<String, String>,
    /// The signed path of a test upload.
    check_path: String,
    /// The CAs that are trusted in addition to the system's.
    extra_cas: Vec<Certificate>,
}

/// The results for the public address or a site's.
#[derive(Default)]
struct Tested {
    findings: Vec<Finding>,
    records: BTreeSet<IpAddr>,
    /// The records that lead to a node, each with that node's site.
    working: Vec<(Probe, String)>,
}

pub(super) async fn run(
    conn: &CliConnection,
    nodes: &AddrArgs,
    terminal: Terminal,
) -> Result<Exit, CliError> {
    let expected = Expected::fetch(conn, nodes).await?;
    let public_url = &expected.addresses.public_url;
    let members = expected.addresses.sites.iter().filter(|site| site.has_nodes);
    let (shared, sites): (Vec<_>, Vec<_>) = members.partition(|site| site.url == *public_url);
    let site_tests = sites.iter().map(|site| expected.test(&site.url, Some(&site.site)));
    let (public, own) = futures::join!(expected.test(public_url, None), join_all(site_tests));

    let mut findings = expected.check_settings(&shared);
    let takeovers = sites.iter().zip(&own);
    let takeovers = takeovers.map(|(site, tested)| expected.takeover(site, tested, &public, &own));
    findings.extend(join_all(takeovers).await.into_iter().flatten());
    for tested in [public].into_iter().chain(own) {
        findings.extend(tested.findings);
        // One at a time, so that each has all of this machine's bandwidth.
        for (probe, _) in tested.working {
            let upload = conn.client.call(CreateUploadCheckRequest {}).await?;
            findings.push(probe.upload(&upload.path, upload.size_bytes).await);
        }
    }
    Ok(report::print(findings, public_url, conn.output, terminal))
}

impl Expected {
    async fn fetch(conn: &CliConnection, nodes: &AddrArgs) -> Result<Self, CliError> {
        // This fails only if a provider is installed already.
        drop(rustls::crypto::ring::default_provider().install_default());
        let target = Target::from_args(nodes)?;
        let extra_cas = Certificate::from_pem_bundle(target.ca_pem().unwrap_or_default());
        let extra_cas =
            extra_cas.map_err(|error| CliError::usage(format!("invalid CA file: {error}")))?;
        let addresses = conn.client.call(GetAddressesRequest {}).await?.addresses;
        let status = conn.client.operator().get_status(GetStatusRequest {}).await?;
        Ok(Self {
            addresses: addresses.unwrap_or_default(),
            node_sites: status.nodes.into_iter().map(|node| (node.node, node.site)).collect(),
            check_path: conn.client.call(CreateUploadCheckRequest {}).await?.path,
            extra_cas,
        })
    }

    /// Reports the addresses that are missing. The sites in `shared` use the public address.
    fn check_settings(&self, shared: &[&SiteAddress]) -> Vec<Finding> {
        let public_url = &self.addresses.public_url;
        let finding = |verdict| Finding::new(public_url, None, Check::Name, verdict);
        let mut findings = Vec::new();
        if !self.addresses.is_public_url_set {
            findings.push(finding(Verdict::warning(
                "the cluster has no public address, so its links name one site",
                "antiphon cluster address set URL",
            )));
        }
        let site_count = BTreeSet::from_iter(self.node_sites.values()).len();
        if site_count > 1 && self.addresses.is_public_url_set {
            findings.extend(shared.iter().map(|SiteAddress { site, .. }| {
                finding(Verdict::failed(
                    format!("site {site} has no address of its own, so pages cannot move to it"),
                    format!("antiphon site set {site} --host NAME"),
                ))
            }));
        }
        findings
    }

    /// Runs all checks but the upload on each record of `url`, which should lead to `site`, or to
    /// any site if that is `None`.
    async fn test(&self, url: &str, site: Option<&str>) -> Tested {
        let mut tested = Tested::default();
        match probe::resolve(url).await {
            Ok(records) => tested.records = records,
            Err(verdict) => tested.findings.push(Finding::new(url, None, Check::Name, verdict)),
        }
        let records = tested.records.iter().map(|record| self.test_record(url, *record, site));
        for (findings, working) in join_all(records).await {
            tested.findings.extend(findings);
            tested.working.extend(working);
        }
        tested
    }

    async fn test_record(
        &self,
        url: &str,
        record: IpAddr,
        wanted_site: Option<&str>,
    ) -> (Vec<Finding>, Option<(Probe, String)>) {
        let (probe, node, certificate) = match self.reach(url, record).await {
            Ok(reached) => reached,
            Err(finding) => return (vec![finding], None),
        };
        let site = self.node_sites.get(&node);
        let name = judge_destination(&node, site.map(String::as_str), wanted_site, record);
        let mut findings = vec![probe.finding(Check::Name, name), certificate];
        let Some(site) = site else { return (findings, None) };
        findings.push(probe.cors(&self.addresses.public_url).await);
        findings.push(probe.stream().await);
        (findings, Some((probe, site.clone())))
    }

    /// Returns the node that answers for `url` at `record`, and the finding about its certificate.
    async fn reach(&self, url: &str, record: IpAddr) -> Result<(Probe, String, Finding), Finding> {
        let probe = Probe::new(url, record, &self.extra_cas)?;
        let (node, certificate) = probe.identify(&self.check_path).await?;
        Ok((probe, node, certificate))
    }

    /// Checks that a site which the public name does not lead to could serve that name.
    async fn takeover(
        &self,
        SiteAddress { site, .. }: &SiteAddress,
        tested: &Tested,
        public: &Tested,
        all_sites: &[Tested],
    ) -> Vec<Finding> {
        let public_url = &self.addresses.public_url;
        let is_included = public.working.iter().any(|(_, reached)| reached == site)
            || !public.records.is_disjoint(&tested.records);
        let Some((own, _)) = tested.working.first().filter(|_| !is_included) else {
            return Vec::new();
        };
        let record = own.record;
        let missing = Verdict::warning(
            format!("the name does not lead to site {site}, so links cannot fall back on it"),
            format!("add a DNS record with {record}, unless a health check or a balancer chooses"),
        );
        let mut findings = vec![Finding::new(public_url, Some(record), Check::Name, missing)];
        // Behind a load balancer, the sites need not serve the public name themselves.
        let is_balanced = !public.working.is_empty()
            && all_sites.iter().all(|site| site.records.is_disjoint(&public.records));
        let finding = match self.reach(public_url, record).await {
            Ok((_, _, certificate)) => certificate,
            Err(finding) if is_balanced => finding.into_warning(),
            Err(finding) => finding,
        };
        findings.push(finding);
        findings
    }
}

/// Compares the node that has answered with the site that was `wanted`, if any.
fn judge_destination(
    node: &str,
    site: Option<&str>,
    wanted: Option<&str>,
    record: IpAddr,
) -> Verdict {
    match (site, wanted) {
        (None, _) => Verdict::failed(
            format!("leads to node {node}, which was removed from the cluster"),
            format!("remove the DNS record with {record}, and stop that node"),
        ),
        (Some(site), Some(wanted)) if site != wanted => Verdict::failed(
            format!("leads to site {site} instead of {wanted}"),
            format!("point the DNS record, or the proxy at {record}, to site {wanted}"),
        ),
        (Some(site), _) => Verdict::ok(format!("leads to site {site}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::CheckOutcome;

    #[test]
    fn record_must_lead_to_a_member_of_the_wanted_site() {
        let judge = |site, wanted| {
            judge_destination("fra-1", site, wanted, IpAddr::from([192, 0, 2, 1])).outcome
        };
        assert_eq!(judge(Some("fra"), None), CheckOutcome::Ok);
        assert_eq!(judge(Some("fra"), Some("fra")), CheckOutcome::Ok);
        assert_eq!(judge(Some("fra"), Some("sha")), CheckOutcome::Failed);
        assert_eq!(judge(None, None), CheckOutcome::Failed);
    }
}
