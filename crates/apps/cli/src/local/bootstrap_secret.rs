//! `antiphon cluster bootstrap-secret`: generates a cluster's keys and reusable join tokens offline.

use admin::cluster_keys::v1::CreateJoinTokenRequest;
use cli_services::support::error::{CliError, Exit};
use platform::real::Threads;
use server::BootstrapSecret;

use crate::args::{BootstrapSecretArgs, SecretFormat};

/// Prints the secret on stdout, and the recovery key of a new cluster on stderr.
pub fn bootstrap_secret(args: &BootstrapSecretArgs) -> Result<Exit, CliError> {
    for site in args.sites.iter().cloned() {
        let request = CreateJoinTokenRequest { site, ttl_ms: 0 };
        admin::cluster_keys::token_expiry(&request, 0)
            .map_err(|refused| CliError::usage(refused.message))?;
    }
    if let Some(dir) = &args.data {
        std::fs::read_dir(dir).map_err(|error| CliError::unreadable(dir, &error))?;
    }
    let is_allowed = |character: char| matches!(character, 'a'..='z' | '0'..='9' | '-' | '.');
    if args.secret_name.is_empty() || !args.secret_name.chars().all(is_allowed) {
        let message = "--secret-name must consist of lowercase letters, digits, `-` and `.`";
        return Err(CliError::usage(message));
    }
    let production = server::production(Threads::default())?;
    let env = production.env();
    let secret =
        production.block_on(BootstrapSecret::create(&env, &args.sites, args.data.as_deref()))?;
    match args.format {
        SecretFormat::File => out!("{}", secret.to_toml()),
        SecretFormat::Kubernetes => {
            let name = serde_json::Value::from(args.secret_name.as_str());
            out!(
                "apiVersion: v1\nkind: Secret\nmetadata:\n  name: {name}\ntype: Opaque\nstringData:\n"
            );
            for (key, text) in
                [("bootstrap.toml", &secret.to_toml()), ("ca.pem", &secret.ca_certificate)]
            {
                outln!("  {key}: |");
                text.lines().for_each(|line| outln!("    {line}"));
            }
        }
    }
    if args.data.is_none() {
        super::print_recovery_key(&admin::backup::RecoveryKey::first_of(&secret.keyring()?));
    }
    Ok(Exit::Ok)
}
