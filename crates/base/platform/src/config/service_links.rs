//! Recognizes the environment variables that Kubernetes and Docker inject for other services.
//!
//! The variables start with the name of the service. For a service named `antiphon-cluster` or
//! `antiphon-node`, they look like configuration keys, although the operator never set them.

/// Returns true if the variable describes a Kubernetes service or a linked Docker container.
pub(crate) fn is_service_link(name: &str, value: &str) -> bool {
    let words: Vec<&str> = name.split('_').collect();
    (1..words.len()).any(|at| match &words[at..] {
        // Any port can have a name, and a link copies every variable of its container.
        ["SERVICE", "HOST"] | ["SERVICE", "PORT", ..] | ["ENV", _, ..] => true,
        ["PORT", number, "TCP" | "UDP" | "SCTP", ..] => number.parse::<u16>().is_ok(),
        // An operator could also have set the last two, so their values decide.
        ["PORT"] => matches!(value.split_once("://"), Some(("tcp" | "udp" | "sctp", _))),
        ["NAME"] => is_link_path(value, &words[..at].join("_")),
        _ => false,
    })
}

/// Returns true if `value` is `/container/alias`, and the alias gives the variable prefix `prefix`.
fn is_link_path(value: &str, prefix: &str) -> bool {
    let path = value.strip_prefix('/').and_then(|path| path.split_once('/'));
    path.is_some_and(|(_, alias)| alias.replace('-', "_").eq_ignore_ascii_case(prefix))
}
