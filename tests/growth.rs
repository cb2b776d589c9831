//! Tests growing from `antiphon start` to three sites, with the commands that an operator runs.

use anyhow::{Context as _, ensure};

use crate::support::machine::Machine;

/// The first server, and the flags with which to call it as an admin.
struct Operator<'a> {
    machine: &'a Machine,
    as_admin: String,
}

impl Operator<'_> {
    async fn succeed(&self, line: &str) -> anyhow::Result<String> {
        self.machine.succeed(&format!("{line} {}", self.as_admin)).await
    }

    async fn ensure_refused(&self, line: &str, text: &str) -> anyhow::Result<()> {
        self.machine.run(&format!("{line} {}", self.as_admin)).await?.ensure_stderr(text)
    }

    /// Returns the command that makes `server` a site, with its free ports in place of the usual ones.
    async fn add_site(&self, site: &str, server: &Machine) -> anyhow::Result<String> {
        let Machine { api, peer, admin, .. } = server;
        let printed = self.succeed(&format!("site add {site} --host http://{api}")).await?;
        let command = printed.trim().strip_prefix("sudo antiphon ").context("the command")?;
        Ok(format!(
            "{command} --data data --set listen.peer={peer} --set listen.advertise_peer={peer} \
             --set listen.admin={admin} --set log.level=error"
        ))
    }
}

#[tokio::test]
async fn renamed_single_node_grows_to_three_sites() -> anyhow::Result<()> {
    let [fra, sha, iad] = [Machine::new()?, Machine::new()?, Machine::new()?];
    let Machine { api, peer, admin, .. } = &fra;
    let start = format!(
        "start --data data --set listen.api={api} --set listen.peer={peer} --set listen.admin={admin} \
         --set log.level=error"
    );
    let mut first = fra.start_until(&start, "/setup#").await?;
    let token = fra.succeed("token admin --data data").await?;
    let operator =
        Operator { machine: &fra, as_admin: format!("--addr {api} --token {}", token.trim()) };
    operator.succeed("user invite ada@example.com --role admin --answers").await?;
    operator.succeed("user add sam --role supervisor --site main --generate-password").await?;
    operator.succeed("user add bo --role admin --generate-password").await?;

    operator.succeed("site rename main fra --name Frankfurt").await?;
    for line in ["status", "routing show", "user list --output json"] {
        let printed = operator.succeed(line).await?;
        ensure!(printed.contains("fra") && !printed.contains("main"), "{line}: {printed}");
    }
    operator.ensure_refused("site add main --host http://127.0.0.1:9", "former ID").await?;
    first.kill().await?;
    let _first = fra.start_until(&start, "Sign in at").await?;

    let replaced = operator.add_site("sha", &sha).await?;
    let canceled = operator.add_site("sha", &sha).await?;
    operator.succeed("site cancel sha").await?;
    ensure!(!operator.succeed("routing show").await?.contains("[site.sha]"));
    for command in [replaced, canceled] {
        sha.run(&command).await?.ensure_stderr("canceled, or a newer one replaced it")?;
    }

    let join_sha = operator.add_site("sha", &sha).await?;
    ensure!(operator.succeed("site list").await?.contains("site sha is waiting"));
    let mut second = sha.start_until(&join_sha, "site sha is ready").await?;
    second.kill().await?;
    let _second = sha.start_until(&join_sha, "Sign in at").await?;
    fra.run(&join_sha).await?.ensure_stderr("a node of another cluster or site")?;
    operator.ensure_refused("site rename fra muc", "has other sites").await?;

    let _third =
        iad.start_until(&operator.add_site("iad", &iad).await?, "site iad is ready").await?;
    let status = operator.succeed("status --wait healthy").await?;
    ensure!(status.contains("tolerates the loss of 1 node or 1 site"), "{status}");
    ensure!(operator.succeed("routing show").await?.contains("[site.iad]"));
    Ok(())
}
