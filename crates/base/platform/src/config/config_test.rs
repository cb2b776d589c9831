//! Tests for loading and validating the node configuration.

use super::keys::{Key, env_name};
use super::*;

fn file(text: &str) -> ConfigSources {
    ConfigSources {
        file: Some(("antiphon.toml".to_owned(), text.to_owned())),
        ..ConfigSources::default()
    }
}

fn load_errors(sources: &ConfigSources) -> Vec<String> {
    LayeredConfig::load(sources).unwrap_err().iter().map(ToString::to_string).collect()
}

#[test]
fn default_toml_matches_defaults_and_lists_every_key() {
    let text = Config::default_toml();
    let layered = LayeredConfig::load(&file(&text)).unwrap();
    assert_eq!(layered.config, Config::default());
    let lines: Vec<&str> = text.lines().collect();
    for Key { section, name: key, .. } in keys::all() {
        let origin = layered.origin(&format!("{section}.{key}"));
        let Some(ConfigOrigin::File { path, line }) = origin else {
            panic!("{section}.{key} comes from {origin:?}");
        };
        assert_eq!(path, "antiphon.toml");
        let text_at_key = lines[line - 1];
        assert!(text_at_key.starts_with(&format!("{key} = ")), "{line}: {text_at_key}");
    }
    assert_eq!(layered.values().len(), keys::all().count());
}

#[test]
#[allow(clippy::disallowed_methods, reason = "a developer sets UPDATE_DOCS to regenerate the page")]
fn reference_page_is_up_to_date() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/configuration.md");
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(path, Config::reference()).unwrap();
    }
    assert!(
        std::fs::read_to_string(path).unwrap() == Config::reference(),
        "{path} is stale; run `UPDATE_DOCS=1 cargo test -p platform`"
    );
}

#[test]
fn precedence_is_flag_then_env_then_file_then_default() {
    let mut sources = file("[site]\nname = \"fra\"\nregion = \"eu\"\n[limits]\nconnections = 7\n");
    sources.env.push((env_name("site", "region"), "eu-west".to_owned()));
    sources.env.push((env_name("cluster", "join"), "a:1, b:2".to_owned()));
    sources.env.push(("ANTIPHON_ADDR".to_owned(), "not a node configuration key".to_owned()));
    sources.flags.push(("site.name".to_owned(), "sha".to_owned()));
    let layered = LayeredConfig::load(&sources).unwrap();
    assert_eq!(layered.config.site.name, "sha");
    assert_eq!(layered.origin("site.name"), Some(&ConfigOrigin::Flag));
    assert_eq!(layered.config.site.region, "eu-west");
    assert_eq!(
        layered.origin("site.region"),
        Some(&ConfigOrigin::Env("ANTIPHON_SITE_REGION".to_owned()))
    );
    assert_eq!(layered.config.limits.connections, 7);
    assert_eq!(layered.config.cluster.join, ["a:1", "b:2"]);
    assert_eq!(layered.origin("log.level"), Some(&ConfigOrigin::Default));
    assert_eq!(layered.origin("log.colour"), None);
}

#[test]
fn unknown_keys_are_reported_with_position_and_suggestion() {
    let text = "[site]\nnmae = \"fra\"\n\n[lisen]\napi = \"127.0.0.1:1\"\n[log]\nwidth = 80\n";
    assert_eq!(
        load_errors(&file(text)),
        [
            "antiphon.toml:2:1: unknown key nmae in [site]; did you mean name?",
            "antiphon.toml:4:2: unknown section [lisen]; did you mean [listen]?",
            "antiphon.toml:7:1: unknown key width in [log]",
        ]
    );
}

#[test]
fn type_errors_are_reported_with_position() {
    let found = load_errors(&file("[limits]\nconnections = \"many\"\n"));
    assert_eq!(found.len(), 1);
    assert!(found[0].starts_with("antiphon.toml:2:15: "), "{found:?}");
    let found = load_errors(&file("[listen]\napi = \"localhost\"\n"));
    assert!(found[0].starts_with("antiphon.toml:2:7: "), "{found:?}");
    let found = load_errors(&file("[site\n"));
    assert!(found[0].starts_with("antiphon.toml:1:"), "{found:?}");
}

#[test]
fn every_documented_env_var_is_read() {
    for key in keys::all() {
        let name = env_name(key.section, key.name);
        let env = vec![(name.clone(), "7".to_owned())];
        let is_read = match LayeredConfig::load(&ConfigSources { env, ..ConfigSources::default() })
        {
            Ok(layered) => layered.values().into_iter().any(|(path, _, origin)| {
                path == key.path() && origin == ConfigOrigin::Env(name.clone())
            }),
            // The value does not suit every key.
            Err(errors) => !errors.iter().any(|error| error.to_string().contains("unknown key")),
        };
        assert!(is_read, "{name}");
    }
}

#[test]
fn misspelled_or_malformed_env_var_is_reported() {
    let sources = ConfigSources {
        env: vec![
            ("ANTIPHON_SITE_NAEM".to_owned(), "fra".to_owned()),
            ("ANTIPHON_LIMITS_CONNECTIONS".to_owned(), "many".to_owned()),
        ],
        ..ConfigSources::default()
    };
    assert_eq!(
        load_errors(&sources),
        [
            "ANTIPHON_SITE_NAEM: unknown key; did you mean ANTIPHON_SITE_NAME?",
            "ANTIPHON_LIMITS_CONNECTIONS: \"many\" is not an integer",
        ]
    );
}

#[test]
fn misspelled_env_section_is_reported_and_unrelated_vars_are_ignored() {
    let with_var = |name: &str| ConfigSources {
        env: vec![(name.to_owned(), "7".to_owned())],
        ..ConfigSources::default()
    };
    assert_eq!(
        load_errors(&with_var("ANTIPHON_LIMTS_CONNECTIONS")),
        ["ANTIPHON_LIMTS_CONNECTIONS: unknown key; did you mean ANTIPHON_LIMITS_CONNECTIONS?"]
    );
    assert_eq!(
        load_errors(&with_var("ANTIPHON_RATE_LIMITS_PER_USER")),
        ["ANTIPHON_RATE_LIMITS_PER_USER: unknown key; did you mean ANTIPHON_RATE_LIMIT_PER_USER?"]
    );
    // Variables that an orchestrator injects for a service named `antiphon`, and variables that the
    // CLI reads itself.
    for name in [
        "ANTIPHON_SERVICE_HOST",
        "ANTIPHON_PORT_7400_TCP_ADDR",
        "ANTIPHON_ADDR",
        "ANTIPHON_CONFIG",
        "ANTIPHON_TOKEN",
        "ANTIPHON_CONTEXT",
        "ANTIPHON_CA_FILE",
    ] {
        assert!(LayeredConfig::load(&with_var(name)).is_ok(), "{name}");
    }
}

#[test]
fn misspelled_flag_is_reported_with_suggestion() {
    let sources = ConfigSources {
        flags: vec![("log.levle".to_owned(), "debug".to_owned())],
        ..ConfigSources::default()
    };
    assert_eq!(load_errors(&sources), ["flag log.levle: unknown key; did you mean log.level?"]);
}

#[test]
fn reloadable_keys_are_marked_live_in_default_toml() {
    let names: Vec<String> = keys::all().map(Key::path).collect();
    let live: Vec<&String> = names.iter().filter(|name| Config::is_live(name)).collect();
    assert_eq!(
        live,
        [
            "records.cell_quota_mib",
            "records.control_quota_mib",
            "limits.connections",
            "limits.connection_age_s",
            "drain.deadline_ms",
            "log.level"
        ]
    );
    assert_eq!(Config::default_toml().matches("\n# (live) ").count(), live.len());
    let schema = Config::schema();
    for name in names {
        let (section, key) = name.split_once('.').unwrap();
        let property = &schema["properties"][section]["properties"][key];
        let text_at_key = property["description"].as_str().unwrap_or_default();
        assert_eq!(
            text_at_key.starts_with("(live)"),
            Config::is_live(&name),
            "{name}: {text_at_key}"
        );
    }
}

/// A secret stored directly in a key would be printed by `config show` and included in support
/// bundles. The single-use join token is the exception, because both hide its value.
#[test]
fn secret_keys_refer_to_files() {
    let names = keys::all().map(Key::path);
    for name in names.filter(|name| name != crate::config::JOIN_TOKEN_KEY) {
        let secret = ["secret", "token", "password", "passphrase", "credential"];
        if secret.iter().any(|word| name.contains(word)) {
            assert!(name.ends_with("_file"), "{name}");
        }
    }
}

#[test]
fn programmatic_values_are_distinguished_from_defaults() {
    let mut config = Config::default();
    config.site.name = "fra".to_owned();
    let layered = LayeredConfig::from_program(config);
    assert_eq!(layered.origin("site.name"), Some(&ConfigOrigin::Program));
    assert_eq!(layered.origin("log.level"), Some(&ConfigOrigin::Default));
}

#[test]
fn non_loopback_api_listener_requires_tls_or_a_proxy() {
    let mut config = Config::default();
    config.site.name = "fra".to_owned();
    assert_eq!(config.problems(), []);
    config.listen.api = "0.0.0.0:7400".parse().unwrap();
    let keys: Vec<String> = config.problems().into_iter().map(|problem| problem.key).collect();
    assert_eq!(keys, ["listen.api", "listen.advertise_api"]);
    config.tls.api = "proxy".to_owned();
    config.proxy.trusted = vec!["10.0.0.2".to_owned()];
    config.listen.advertise_api = "fra.example:7400".to_owned();
    assert_eq!(config.problems(), []);
}

#[test]
fn admin_port_listens_on_loopback_by_default() {
    assert_eq!(Config::default().listen.admin, "127.0.0.1:7402");
}

#[test]
fn every_problem_is_reported_with_its_key() {
    let mut config = Config::default();
    config.cluster.profile = "moon".to_owned();
    config.cluster.join = vec!["nowhere".to_owned()];
    config.limits.connections = u32::MAX;
    config.listen.peer = config.listen.api;
    let keys: Vec<String> = config.problems().into_iter().map(|problem| problem.key).collect();
    assert_eq!(
        keys,
        ["site.name", "cluster.profile", "cluster.join", "listen.peer", "limits.connections"]
    );
}

#[test]
fn admin_address_is_optional_and_must_be_unused() {
    let mut config = Config::default();
    config.site.name = "fra".to_owned();
    let api = config.listen.api.to_string();
    for (admin, problems) in [("", 0), ("0.0.0.0:9000", 0), ("here", 1), (&api, 1)] {
        config.listen.admin = admin.to_owned();
        assert_eq!(config.problems().len(), problems, "{admin}");
    }
}

#[test]
fn segment_size_of_zero_selects_minimum() {
    let mut config = Config::default();
    config.site.name = "fra".to_owned();
    assert_eq!(config.limits.log_segment_bytes(), 64 << 20);
    config.limits.log_segment_mib = 0;
    assert_eq!(config.problems(), []);
    assert_eq!(config.limits.log_segment_bytes(), 64 << 10);
}

#[test]
fn typed_addresses_become_origins() {
    for typed in [" https://Shop.example/ ", "HTTPS://shop.example:443/help?a#b", "shop.example/a"]
    {
        assert_eq!(crate::config::parse_origin(typed).unwrap(), "https://shop.example", "{typed}");
    }
    assert_eq!(crate::config::parse_origin("localhost:3000").unwrap(), "http://localhost:3000");
    assert_eq!(
        crate::config::parse_origin("bücher.example").unwrap(),
        "https://xn--bcher-kva.example"
    );
    for typed in ["", "null", "*.example", "ftp://a.example", "jo@a.example", "a.example; img-src"]
    {
        assert_eq!(crate::config::parse_origin(typed), None, "{typed}");
    }
    let text = "[cluster]\naddress = \"https://Help.example/\"\n\
                [cors]\nallowed_origins = [\"https://shop.example/cart\"]\n";
    let config = LayeredConfig::load(&file(text)).unwrap().config;
    assert_eq!(config.cluster.address, "https://help.example");
    assert_eq!(config.cors.allowed_origins, ["https://shop.example"]);
}

#[test]
fn only_canonical_origins_are_accepted() {
    let mut config = Config::default();
    config.site.name = "fra".to_owned();
    assert!(config.cors.allowed_origins.is_empty(), "no origin is allowed by default");
    let good =
        ["https://desk.example", "http://localhost:5173", "http://[::1]:8080", "https://[::1]"];
    let bad = [
        "*",
        "null",
        "",
        "desk.example",
        "https://",
        "https://Desk.example",
        "https://desk.example/",
        "https://desk.example:443",
        "http://desk.example:80",
        "https://*.example",
        "ftp://desk.example",
    ];
    for (origins, problems) in [(&good[..], 0), (&bad[..], bad.len())] {
        config.cors.allowed_origins = origins.iter().map(ToString::to_string).collect();
        let found = config.problems();
        assert_eq!(found.len(), problems, "{found:?}");
    }
}

#[test]
fn sample_ratio_is_exact_and_range_checked() {
    let load_ratio = |text: &str| {
        let set = format!("[site]\nname = \"fra\"\n[telemetry]\nsample_ratio = {text}\n");
        LayeredConfig::load(&file(&set))
            .map(|layered| layered.config.telemetry.sample_ratio.millionths())
    };
    assert_eq!(load_ratio("0.05"), Ok(50_000));
    assert_eq!(load_ratio("1"), Ok(1_000_000));
    assert_eq!(load_ratio("0.0"), Ok(0));
    for wrong in ["1.5", "-0.1", "nan", "\"half\""] {
        assert!(load_ratio(wrong).is_err(), "{wrong}");
    }
    let mut sources = ConfigSources::default();
    sources.env.push((env_name("telemetry", "sample_ratio"), "0.5".to_owned()));
    let layered = LayeredConfig::load(&sources).unwrap();
    assert_eq!(layered.config.telemetry.sample_ratio.millionths(), 500_000);
}

#[test]
fn collector_address_must_not_contain_credentials() {
    let mut config = Config::default();
    config.site.name = "fra".to_owned();
    for (otlp, problems) in [
        ("", 0),
        ("http://127.0.0.1:4317", 0),
        ("https://a:1", 0),
        ("https://me:s3cret@a:1", 1),
        ("https://a:1/s3cret", 1),
        ("https://a", 1),
        ("ftp://a:1", 1),
        ("a:1", 1),
        ("http://[::1]:4317", 0),
        ("http://otel-1.svc:4317", 0),
        ("http://me:s3cret@collector:4317", 1),
        ("http://s3cret@collector:4317", 1),
        ("http://collector/s3cret:4317", 1),
        ("http://collector:4317/s3cret", 1),
        ("http://collector?s3cret:4317", 1),
        ("http://collector:+4317", 1),
    ] {
        config.telemetry.otlp = otlp.to_owned();
        let found = config.problems();
        assert_eq!(found.len(), problems, "{otlp}");
        let messages = found.iter().map(ToString::to_string).collect::<String>();
        assert!(!otlp.contains('@') || !messages.contains("s3cret"), "{messages}");
    }
}

#[test]
fn ca_file_requires_https_collector() {
    let mut config = Config::default();
    config.site.name = "fra".to_owned();
    config.telemetry.otlp_ca_file = "/etc/antiphon/ca.pem".to_owned();
    for (otlp, problems) in [("", 1), ("http://a:1", 1), ("https://a:1", 0)] {
        config.telemetry.otlp = otlp.to_owned();
        assert_eq!(config.problems().len(), problems, "{otlp}");
    }
}

fn with_env(name: &str, value: &str) -> ConfigSources {
    ConfigSources { env: vec![(name.to_owned(), value.to_owned())], ..ConfigSources::default() }
}

#[test]
fn variables_injected_by_kubernetes_and_docker_links_are_ignored() {
    let mut services: Vec<String> = keys::sections().map(|s| format!("antiphon-{s}")).collect();
    services.extend(["antiphon", "antiphon-site-fra", "antiphon-nodes"].map(str::to_owned));
    for service in services {
        let link = format!("/web/{service}");
        for (suffix, value) in [
            ("SERVICE_HOST", "10.0.0.1"),
            ("SERVICE_PORT", "7400"),
            ("SERVICE_PORT_GRPC_API", "7400"),
            ("PORT", "tcp://10.0.0.1:7400"),
            ("PORT_7400_TCP", "tcp://10.0.0.1:7400"),
            ("PORT_7400_TCP_ADDR", "10.0.0.1"),
            ("PORT_53_UDP_PROTO", "udp"),
            ("PORT_7400_TCP_PORT_END", "7402"),
            ("NAME", &link),
            ("ENV_ANTIPHON_SITE_NAME", "fra"),
        ] {
            let name = format!("{}_{suffix}", service.replace('-', "_").to_uppercase());
            let loaded = LayeredConfig::load(&with_env(&name, value));
            assert_eq!(loaded.map(|l| l.config), Ok(Config::default()), "{name}");
        }
    }
}

#[test]
fn keys_and_typos_are_not_mistaken_for_injected_variables() {
    for key in keys::all() {
        let name = env_name(key.section, key.name);
        for value in ["fra", "/var/lib", "tcp://a:1"] {
            assert!(!service_links::is_service_link(&name, value), "{name}");
        }
    }
    for name in [
        "ANTIPHON_LISTEN_PORT",
        "ANTIPHON_LISTEN_API_PORT",
        "ANTIPHON_CLUSTER_JION",
        "ANTIPHON_CLUSTER_HOST",
    ] {
        assert_eq!(load_errors(&with_env(name, "7400")).len(), 1, "{name}");
    }
}

fn problem_keys(change: impl FnOnce(&mut Config)) -> Vec<String> {
    let mut config = Config::default();
    config.site.name = "fra".to_owned();
    config.tls.api = "proxy".to_owned();
    config.proxy.trusted = vec!["10.0.0.2".to_owned()];
    change(&mut config);
    let problems = config.problems().into_iter();
    problems.map(|problem| problem.key).collect()
}

#[test]
fn addresses_that_cannot_be_dialed_are_refused() {
    let long = format!("{}:1", "a.".repeat(130));
    let bad = "0.0.0.0:1 [::]:1 [0:0::0]:1 [::ffff:0.0.0.0]:1 :::1 ::1:1 0:1 0.0:1 0x0:1 \
               00.0.0.0:1 0.1.2.3:1 10.0.0.256:1 224.0.0.1:1 [ff02::1]:1 255.255.255.255:1 \
               [fe80::1]:1 10.0.0.1:0 fra:0 fra fra:+1 fra:65536 a..b:1 [fra]:1 http://fra:1";
    let good = "10.0.0.1:1 [fd00::1]:1 [::1]:1 localhost:1 fra_1.example.:1 0.fra.svc:1";
    let bad = bad.split_whitespace().chain([long.as_str()]);
    let good = good.split_whitespace();
    for (address, count) in bad.map(|bad| (bad, 1)).chain(good.map(|good| (good, 0))) {
        let found = [
            problem_keys(|config| config.listen.advertise_api = address.to_owned()),
            problem_keys(|config| config.listen.advertise_peer = address.to_owned()),
            problem_keys(|config| config.cluster.join = vec![address.to_owned()]),
        ];
        assert_eq!(found.map(|keys| keys.len()), [count; 3], "{address}");
    }
    for bound in ["[::]:1", "[::ffff:0.0.0.0]:1", "224.0.0.1:1"] {
        let found = problem_keys(|config| config.listen.peer = bound.parse().unwrap());
        assert_eq!(found, ["listen.advertise_peer"], "{bound}");
    }
}

#[test]
fn listeners_cannot_share_a_port_through_a_wildcard_or_advertised_address() {
    let found = problem_keys(|config| config.listen.admin = "0.0.0.0:7400".to_owned());
    assert_eq!(found, ["listen.admin"]);
    let found = problem_keys(|config| config.listen.advertise_peer = "127.0.0.1:7400".to_owned());
    assert_eq!(found, ["listen.advertise_peer"]);
}

#[test]
fn names_that_the_cluster_cannot_store_are_refused() {
    for name in ["x".repeat(129), "a\nb".to_owned()] {
        let found = problem_keys(|config| {
            config.cluster.name = name.clone();
            config.site.region = name.clone();
        });
        assert_eq!(found, ["cluster.name", "site.region"]);
    }
}

#[test]
fn node_recognizes_its_own_addresses() {
    let mut listen = Config::default().listen;
    listen.peer = "0.0.0.0:7401".parse().unwrap();
    listen.advertise_peer = "fra.example:7401".to_owned();
    for own in ["FRA.example:7401", "127.0.0.1:7401", "localhost:7402"] {
        assert!(listen.is_own_address(own), "{own}");
    }
    for other in ["sha.example:7401", "10.0.0.2:7401", "127.0.0.2:7400"] {
        assert!(!listen.is_own_address(other), "{other}");
    }
}

#[test]
fn initial_address_defaults_to_the_advertised_address() {
    let mut config = Config::default();
    let bound = "127.0.0.1:4321".parse().unwrap();
    assert_eq!(config.initial_address(bound), "http://127.0.0.1:4321");
    config.listen.advertise_api = "Fra.example:443".to_owned();
    config.tls.api = "cluster".to_owned();
    assert_eq!(config.initial_address(bound), "https://fra.example");
    config.cluster.address = "https://chat.example".to_owned();
    assert_eq!(config.initial_address(bound), "https://chat.example");
    assert_eq!(
        problem_keys(|config| config.cluster.address = "https://a.example/desk".to_owned()),
        ["cluster.address"]
    );
}
