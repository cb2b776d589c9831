//! The outside parties of the week, which are real programs: the DNS provider (`name`), the mail
//! servers (`mail`), a browser and an integrator's gRPC client.
//!
//! The last two are scripts that run as clients at a site, and report to the ledger (`program`).

mod mail;
mod name;
mod program;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::Context as _;
use serde_json::json;
use workload::admin::Admin;
use workload::ledger::Ledger;

pub(crate) use self::mail::MailSystem;
pub(crate) use self::name::{PUBLIC_ADDRESS, PUBLIC_URL, PublicName};
use self::program::Program;

/// The agent who works in the browser, and their user.
pub(crate) const BROWSER_AGENT: &str = "browser";
/// The account of the browser's widget, which only `BROWSER_AGENT` serves.
const BROWSER_ACCOUNT: &str = "web-vip";
const GRPC_ACCOUNT: &str = "web-grpc";

/// What the parties need, each with a shell command that succeeds if it is installed.
const PREREQUISITES: [(&str, &str); 6] = [
    ("dnsmasq", "command -v dnsmasq"),
    ("Postfix", "command -v postfix"),
    ("Dovecot with IMAP and LMTP", "test -x /usr/lib/dovecot/imap -a -x /usr/lib/dovecot/lmtp"),
    ("Chromium", r#"test -x "${CHROMIUM:-/usr/bin/chromium}""#),
    ("`npm ci` in tests/console", "test -x tests/console/node_modules/.bin/playwright"),
    ("Python with grpcio-tools", "python3 -c 'import grpc_tools'"),
];

/// Returns what this machine lacks to run the outside parties, if anything.
pub fn missing_prerequisite() -> Option<String> {
    let is_installed = |test: &str| {
        let mut command = Command::new("sh");
        command.args(["-c", test]).current_dir(repository());
        command.stdout(Stdio::null()).stderr(Stdio::null());
        command.status().is_ok_and(|status| status.success())
    };
    let (missing, _) = PREREQUISITES.into_iter().find(|(_, test)| !is_installed(test))?;
    Some(format!("requires {missing}"))
}

/// Returns the checkout that this program was built from, which has the scripts.
fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// An agent in the console and customers in the widget, in one Chromium.
pub(crate) struct Browser(Program);

impl Browser {
    /// Creates the agent's user, and returns once the first customer has written. The log goes into
    /// `out`, as do pictures of both screens after each event and each failure.
    pub(crate) async fn start(
        name: &PublicName,
        admin: &Admin,
        site: usize,
        ledger: &Ledger,
        out: &Path,
    ) -> anyhow::Result<Self> {
        let password = admin.env.random.uuid();
        // Until there is an admin, the console offers the setup instead of the sign-in.
        let owner = json!({"name": "owner", "role": "ROLE_ADMIN", "password": password});
        admin.change("auth.v1.UserService/AddUser", owner).await?;
        let user = json!({
            "name": BROWSER_AGENT,
            "agent": BROWSER_AGENT,
            "role": "ROLE_AGENT",
            "password": password,
        });
        admin.change("auth.v1.UserService/AddUser", user).await?;
        let mut command = name.command(site, "node_modules/.bin/playwright");
        command.current_dir(repository().join("tests/console"));
        command.args(["test", "--config", "interop/playwright.config.js", "company-week"]);
        command.arg("--output").arg(std::path::absolute(out.join("screenshots"))?);
        command.env("CLUSTER_URL", PUBLIC_URL).env("ANTIPHON_TOKEN", &admin.token);
        command.env("ACCOUNT", BROWSER_ACCOUNT);
        command.env("AGENT", BROWSER_AGENT).env("AGENT_PASSWORD", password);
        let log = out.join("browser.log");
        Ok(Self(Program::start(command, &admin.env, ledger, name.site_name(site), log).await?))
    }

    /// Lets the current chat finish. Fails if a screen was wrong or too slow at any time of the run.
    pub(crate) async fn stop(self) -> anyhow::Result<()> {
        self.0.stop().await
    }
}

/// An integrator's program with plain `grpcio`, which chats for one customer after another.
pub(crate) struct GrpcClient(Program);

impl GrpcClient {
    /// Creates its API key, and returns once the first customer has written. The log goes into `out`.
    pub(crate) async fn start(
        name: &PublicName,
        admin: &Admin,
        site: usize,
        ledger: &Ledger,
        out: &Path,
    ) -> anyhow::Result<Self> {
        let request = json!({"name": "integrator", "scopes": ["conversations:write"]});
        let created = admin.change("auth.v1.ApiKeyService/CreateApiKey", request).await?;
        let key = created["key"].as_str().context("the response has no key")?;
        let mut command = name.command(site, "python3");
        command.arg("-B").arg(repository().join("tests/interop/grpc/company_week.py"));
        command.arg(format!("dns:///{PUBLIC_ADDRESS}")).arg(GRPC_ACCOUNT);
        command.env("ANTIPHON_TOKEN", key);
        let log = out.join("grpc.log");
        Ok(Self(Program::start(command, &admin.env, ledger, name.site_name(site), log).await?))
    }

    /// Waits for the reply to its last message. Fails if a call failed at any time of the run.
    pub(crate) async fn stop(self) -> anyhow::Result<()> {
        self.0.stop().await
    }
}
