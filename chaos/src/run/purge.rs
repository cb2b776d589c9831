//! Erases a customer, and waits for the purge, which rewrites the tables and empties the logs.

use anyhow::ensure;
use serde_json::{Value, json};
use workload::admin::{Admin, items, settle_within};

use super::ScenarioRun;

impl ScenarioRun<'_> {
    /// Erases a new customer, and waits until every running node has purged them.
    pub(super) async fn erase_and_purge(&mut self) -> anyhow::Result<()> {
        for at in self.running_nodes() {
            let applied = self.monitor.applied(&self.injector.cluster.nodes[at].admin).await?;
            self.purged_index = self.purged_index.max(applied);
        }
        let admin = self.running_admin().await?;
        let previous = purge_status(&admin).await?["started"].take();
        let account = format!("web-{}", self.scenario.sites[0]);
        let identity = json!({"account": account, "address": admin.env.random.uuid()});
        let customer = json!({"details": {"name": "Ann Berg"}, "identities": [identity]});
        let created = admin.change("customers.v1.CustomerService/CreateCustomer", customer).await?;
        let erasure = json!({"customerId": created["customerId"], "reason": "chaos test"});
        admin.change("customers.v1.CustomerService/EraseCustomer", erasure).await?;

        // A purge starts only once the erasure's job has ended.
        let method = "retention.v1.RetentionService/StartPurge";
        let start = async || Ok(admin.change(method, json!({})).await?["purge"].take());
        let started = settle_within(self.data_timeout(), start, |purge| *purge != previous).await?;
        ensure!(started != previous, "the erasure has led to no purge");
        self.wait_for_purges().await
    }

    /// Waits until every running node has completed the latest purge.
    pub(super) async fn wait_for_purges(&self) -> anyhow::Result<()> {
        let admin = self.running_admin().await?;
        let is_done = |status: &Value| {
            let is_purged = |node: &&Value| node["completed"] == status["started"];
            items(&status["nodes"]).filter(is_purged).count() >= admin.nodes.len()
        };
        let read = async || purge_status(&admin).await;
        let status = settle_within(self.data_timeout(), read, is_done).await?;
        ensure!(is_done(&status), "the purge does not complete: {status}");
        Ok(())
    }
}

async fn purge_status(admin: &Admin) -> anyhow::Result<Value> {
    admin.call("retention.v1.RetentionService/GetPurgeStatus", json!({})).await
}
