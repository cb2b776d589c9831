//! The `login`, `logout` and `whoami` commands.

mod sso;

use std::io::{self, IsTerminal as _};

use auth::v1::{GetIdentityRequest, SignInRequest, SignOutRequest, StartEnrollmentRequest};
use cli_services::support::args::AddrArgs;
use cli_services::support::connection::{
    CliConnection, DEFAULT_ADDR, Target, connect, parse_address,
};
use cli_services::support::contexts::{Context, Contexts, Token};
use cli_services::support::error::{CliError, Exit};
use cli_services::support::labels::enum_label;
use cli_services::support::terminal;
use client::Client;
use proto_api::v1::{ErrorReason, Principal};

use crate::args::{LoginArgs, LogoutArgs, WhoamiArgs};

/// The name of the first context, unless the user chooses one.
const DEFAULT_CONTEXT: &str = "default";

/// The result of signing in.
struct Session {
    token: Token,
    principal: Principal,
}

pub async fn login(mut args: LoginArgs) -> Result<Exit, CliError> {
    if let Some(url) = &args.url {
        args.nodes.addr = vec![parse_address(url)];
    }
    let saved = Contexts::load()?;
    args.nodes = saved.respell(&args.nodes);
    let (name, mut context) = context_for(&args.nodes, &saved)?;
    let client = sign_in_target(&args.nodes, &context)?.connect()?;
    let session = if args.sso {
        sso::sign_in(&client, args.sso_port).await?
    } else {
        sign_in_with_password(&client, &args, &context.user).await?
    };
    context.user.clone_from(&session.principal.name);
    context.token = Some(session.token);
    let address = context.addresses_for(&args.nodes.addr).into_iter().next().unwrap_or_default();
    // Another command may have changed the file while this one was waiting for the user.
    let mut saved = Contexts::load()?;
    saved.contexts.insert(name.clone(), context);
    saved.current = Some(name.clone());
    saved.save()?;
    let (user, role) = (&session.principal.name, enum_label(session.principal.role()));
    eprintln!("signed in as {user} ({role}) at {address}; the current context is {name}");
    crate::cluster::address::learn_sites(&AddrArgs {
        context: Some(name),
        token: None,
        ..args.nodes
    })
    .await;
    Ok(Exit::Ok)
}

/// Returns the nodes that receive the credentials: those in `--addr`, or else all of the context.
fn sign_in_target(args: &AddrArgs, context: &Context) -> Result<Target, CliError> {
    Target::anonymous(context.addresses_for(&args.addr), context.ca_file.as_deref())
}

/// Returns the context to sign in to, and its name. A context of another cluster is replaced only
/// if `--context` names it.
fn context_for(args: &AddrArgs, saved: &Contexts) -> Result<(String, Context), CliError> {
    let name = args.context.as_ref().or_else(|| saved.matching(&args.addr));
    let name = name.cloned().unwrap_or_else(|| match args.addr.first() {
        Some(first) if saved.contexts.contains_key(DEFAULT_CONTEXT) => first.clone(),
        _ => DEFAULT_CONTEXT.to_owned(),
    });
    let mut context = saved.contexts.get(&name).cloned().unwrap_or_default();
    if !context.has_all(&args.addr) {
        context.addresses.clone_from(&args.addr);
        context.fallbacks.clear();
    }
    if context.addresses.is_empty() {
        context.addresses.push(DEFAULT_ADDR.to_owned());
    }
    if let Some(file) = &args.ca_file {
        let absolute = std::path::absolute(file);
        context.ca_file = Some(absolute.map_err(|error| CliError::unreadable(file, &error))?);
    }
    Ok((name, context))
}

async fn sign_in_with_password(
    client: &Client,
    args: &LoginArgs,
    last_user: &str,
) -> Result<Session, CliError> {
    let can_prompt = io::stdin().is_terminal() && !args.password_stdin;
    let not_interactive = || {
        CliError::usage("cannot prompt for the user name or password")
            .with_hint("antiphon login --user NAME --password-stdin")
    };
    let name = match &args.user {
        Some(user) => user.clone(),
        None if !last_user.is_empty() => last_user.to_owned(),
        None if can_prompt => read_line("User: ")?,
        None => return Err(not_interactive()),
    };
    let password = match (args.password_stdin, can_prompt) {
        (true, _) => read_line("")?,
        (false, true) => {
            let prompt =
                format!("Password for {}: ", cli_services::support::output::sanitize(&name));
            rpassword::prompt_password(prompt).map_err(|error| input_failed(&error))?
        }
        (false, false) => return Err(not_interactive()),
    };
    let mut request =
        SignInRequest { name, password, totp_code: args.totp.clone().unwrap_or_default() };
    let mut result = client.call(request.clone()).await;
    if let Err(error) = &result {
        if error.metadata.contains_key("enroll") {
            print_enrollment(client, &request).await?;
        }
        // With a code, the failures of others do not keep the user out.
        let code_helps =
            matches!(error.reason, ErrorReason::SecondFactorRequired | ErrorReason::RateLimited);
        if can_prompt && code_helps {
            if error.reason == ErrorReason::RateLimited {
                eprintln!("too many sign-ins have failed; wait, or continue with a second factor");
            }
            request.totp_code =
                read_line("One-time code of your second factor: ")?.replace(' ', "");
            result = client.call(request).await;
        }
    }
    let signed_in = result.map_err(|error| match error.reason {
        ErrorReason::Unauthenticated => CliError::from(error)
            .with_hint("the same command again, or ask an admin to reset the password"),
        _ => error.into(),
    })?;
    Ok(Session {
        token: Token(signed_in.token),
        principal: signed_in.principal.unwrap_or_default(),
    })
}

/// Prints a new secret for the authenticator app of a user who must enroll a second factor.
async fn print_enrollment(client: &Client, sign_in: &SignInRequest) -> Result<(), CliError> {
    let request = StartEnrollmentRequest {
        request_id: String::new(),
        name: sign_in.name.clone(),
        password: sign_in.password.clone(),
    };
    let enrollment = client.call(request).await?;
    eprintln!(
        "your role requires a second factor; add this secret or URI to your authenticator app:"
    );
    outln!("{}", enrollment.secret);
    outln!("{}", enrollment.uri);
    Ok(())
}

/// Prints `prompt` and reads a line from standard input, without its line break.
fn read_line(prompt: &str) -> Result<String, CliError> {
    eprint!("{prompt}");
    terminal::read_line().map_err(|error| input_failed(&error))
}

fn input_failed(error: &io::Error) -> CliError {
    CliError::new(format!("cannot read the input: {error}"))
        .with_hint("antiphon login --user NAME --password-stdin")
}

/// Revokes a context's token and deletes it. If the cluster does not confirm the revocation, the
/// token is kept so that the command can be repeated.
pub async fn logout(args: LogoutArgs) -> Result<Exit, CliError> {
    let mut saved = Contexts::load()?;
    let name = match args.context.or(saved.current.clone()) {
        Some(name) if saved.get(&name)?.token.is_some() => name,
        _ => {
            eprintln!("not signed in");
            return Ok(Exit::Ok);
        }
    };
    let client = connect(&AddrArgs { context: Some(name.clone()), ..AddrArgs::default() })?;
    let already_invalid = [ErrorReason::Unauthenticated, ErrorReason::TokenExpired];
    if let Err(error) = client.call(SignOutRequest::default()).await
        && !already_invalid.contains(&error.reason)
    {
        return Err(CliError::from(error).with_hint(format!(
            "the same command again, or antiphon context remove {name} to delete the token \
             without revoking it"
        )));
    }
    if let Some(context) = saved.contexts.get_mut(&name) {
        context.token = None;
    }
    saved.save()?;
    eprintln!("signed out of context {name}");
    Ok(Exit::Ok)
}

pub async fn whoami(args: WhoamiArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    conn.show(GetIdentityRequest {}, |identity| {
        print_principal(identity.principal.unwrap_or_default())
    })
    .await
}

fn print_principal(principal: Principal) {
    let expires = i64::try_from(principal.expires_wall_ms / 1_000).ok();
    let expires = expires.filter(|seconds| *seconds > 0);
    let expires = expires.and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
    let fields = [
        ("name", principal.name.clone()),
        ("role", enum_label(principal.role())),
        ("agent", principal.agent),
        ("sites", principal.sites.join(", ")),
        ("queues", principal.queues.join(", ")),
        ("scopes", principal.scopes.join(", ")),
        ("expires", expires.map(|at| at.to_string()).unwrap_or_default()),
    ];
    for (label, value) in fields.iter().filter(|(_, value)| !value.is_empty()) {
        outln!("{label:<8} {value}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn login_uses_the_given_address_and_the_context_keeps_the_others() {
        let prod =
            Context { addresses: vec!["a:1".to_owned(), "b:1".to_owned()], ..Context::default() };
        let saved = Contexts {
            current: Some("prod".to_owned()),
            contexts: [("prod".to_owned(), prod)].into(),
        };
        let args = AddrArgs { addr: vec!["b:1".to_owned()], ..AddrArgs::default() };
        let (name, context) = context_for(&args, &saved).unwrap();
        assert_eq!((name.as_str(), context.addresses.len()), ("prod", 2));
        assert_eq!(sign_in_target(&args, &context).unwrap().addresses, ["b:1"]);
    }
}
