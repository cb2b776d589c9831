//! The outbound proxy that the process was started with. `crate::outbound` interprets the values.

use std::fmt;

/// The values of the proxy variables. An empty value means that the variable is not set.
#[derive(Clone, Default)]
pub struct ProxySettings {
    /// The proxy for plain HTTP: `http_proxy`.
    pub http: String,
    /// The proxy for everything else: `https_proxy`.
    pub https: String,
    /// The hosts that are reached directly: `no_proxy`.
    pub no_proxy: String,
    /// The value of the configuration key `outbound.proxy_checks_addresses`.
    pub checks_addresses: bool,
}

impl ProxySettings {
    /// Reads the variables with `variable`. As in curl, a lowercase name wins over an uppercase one.
    ///
    /// `all_proxy` is not read. It usually names a SOCKS proxy, which would make every connection fail.
    pub fn from_variables(variable: impl Fn(&str) -> Option<String>) -> Self {
        let value_of = |name: &str| {
            let spellings = [name.to_owned(), name.to_uppercase()].into_iter();
            let mut values = spellings.filter_map(|name| Some(variable(&name)?.trim().to_owned()));
            values.find(|value| !value.is_empty()).unwrap_or_default()
        };
        Self {
            http: value_of("http_proxy"),
            https: value_of("https_proxy"),
            no_proxy: value_of("no_proxy"),
            checks_addresses: false,
        }
    }
}

/// Leaves out the URLs, which can contain a password.
impl fmt::Debug for ProxySettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProxySettings").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lowercase_variables_win_unless_they_are_empty_and_all_proxy_is_ignored() {
        let variables = [
            ("https_proxy", "lower"),
            ("HTTPS_PROXY", "upper"),
            ("ALL_PROXY", "socks5://all"),
            ("no_proxy", ""),
            ("NO_PROXY", "none"),
        ];
        let settings = ProxySettings::from_variables(|name| {
            let found = variables.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| (*value).to_owned())
        });
        assert_eq!([settings.https, settings.http, settings.no_proxy], ["lower", "", "none"]);
    }
}
