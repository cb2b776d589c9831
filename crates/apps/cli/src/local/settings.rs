//! Loads a node's configuration and writes the file that `init` and `join` create.
//!
//! The order of precedence is flags, environment variables, the file, then defaults. Errors in all
//! layers are printed together. An existing file is never overwritten. The keys are defined in the
//! server's `config` module.

use std::path::{Path, PathBuf};

use config::{ConfigError, ConfigLoader, ConfigOrigin, ConfigSources, LayeredConfig};

use crate::args::NodeConfigArgs;
use crate::error::{CliError, Exit};

/// The configuration file used when `--config` is not given.
const DEFAULT_CONFIG_FILE: &str = "antiphon.toml";

/// Returns the path of the configuration file, which may not exist yet.
pub fn config_path(args: &NodeConfigArgs) -> PathBuf {
    args.config
        .clone()
        .unwrap_or_else(|| PathBuf::from(DEFAULT_CONFIG_FILE))
}

/// The configuration sources of a running process, kept for reloads. The flags stay fixed.
pub struct ConfigLayers {
    /// The command-line flags, including the path of the file.
    args: NodeConfigArgs,
    /// Configuration keys and values that the subcommand sets itself, in addition to the user's
    /// flags.
    overrides: Vec<(String, String)>,
    /// Whether the file existed at startup. If so, a missing file (for example, while it is being
    /// replaced) fails the reload instead of resetting every key to its default.
    had_file: bool,
}

impl ConfigLayers {
    /// Captures the configuration sources at process startup.
    pub fn new(args: NodeConfigArgs, overrides: Vec<(String, String)>) -> Self {
        Self {
            had_file: config_path(&args).exists(),
            args,
            overrides,
        }
    }

    fn fault(&self, message: impl Into<String>) -> Vec<ConfigError> {
        vec![ConfigError {
            location: config_path(&self.args).display().to_string(),
            message: message.into(),
            suggestion: None,
        }]
    }
}

impl ConfigLoader for ConfigLayers {
    fn read(&self) -> Result<LayeredConfig, Vec<ConfigError>> {
        let sources = sources(&self.args, &self.overrides);
        let sources = sources.map_err(|failure| self.fault(failure.message))?;
        if self.had_file && sources.file.is_none() {
            return Err(self.fault("the file existed when the node started but is now missing"));
        }
        LayeredConfig::load(&sources)
    }
}

fn sources(
    args: &NodeConfigArgs,
    overrides: &[(String, String)],
) -> Result<ConfigSources, CliError> {
    Ok(ConfigSources {
        file: file(args)?,
        env: environment(),
        flags: flags(args, overrides)?,
    })
}

/// Loads the effective configuration and prints any errors. `overrides` are keys set by the command
/// itself.
pub fn load(
    args: &NodeConfigArgs,
    overrides: &[(String, String)],
) -> Result<LayeredConfig, CliError> {
    LayeredConfig::load(&sources(args, overrides)?).map_err(|faults| {
        faults.iter().for_each(|fault| eprintln!("{fault}"));
        invalid(match faults.len() {
            1 => "the configuration has an error",
            _ => "the configuration has errors",
        })
    })
}

/// Returns a `CONFIG_INVALID` failure with the given message.
pub fn invalid(message: &str) -> CliError {
    let failure = CliError::new(message).with_reason("CONFIG_INVALID");
    failure
        .with_hint("antiphon config default")
        .with_exit(Exit::Error)
}

#[allow(
    clippy::disallowed_methods,
    reason = "the CLI may read environment variables"
)]
fn environment() -> Vec<(String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .filter(|(name, _)| name.starts_with("ANTIPHON_"))
        .collect()
}

/// Returns the path and contents of the configuration file, if it exists. A file named by
/// `--config` may be missing only if `--site` is given, as it is for the commands that create the
/// file.
fn file(args: &NodeConfigArgs) -> Result<Option<(String, String)>, CliError> {
    let path = config_path(args);
    let shown = path.display().to_string();
    match std::fs::read_to_string(&path) {
        Ok(text) => Ok(Some((shown, text))),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => match &args.config {
            Some(_) if args.site.is_none() => {
                let failure = CliError::new(format!("{shown} does not exist"));
                Err(failure
                    .with_reason("FILE_UNREADABLE")
                    .with_hint(format!("antiphon config default > {shown}")))
            }
            _ => Ok(None),
        },
        Err(error) => Err(CliError::unreadable(&path, &error)),
    }
}

fn flags(
    args: &NodeConfigArgs,
    overrides: &[(String, String)],
) -> Result<Vec<(String, String)>, CliError> {
    let named = [
        ("cluster.name", &args.name),
        ("site.name", &args.site),
        ("site.region", &args.region),
        ("node.name", &args.node),
        ("node.data_dir", &args.data),
        ("listen.api", &args.api),
        ("listen.peer", &args.peer),
    ];
    let mut flags: Vec<(String, String)> = named
        .into_iter()
        .filter_map(|(key, value)| value.clone().map(|value| (key.to_owned(), value)))
        .collect();
    // Make the path absolute so that the written file works from any working directory.
    for (key, value) in &mut flags {
        if key == "node.data_dir" {
            *value = std::path::absolute(&*value)?.display().to_string();
        }
    }
    for set in &args.set {
        let Some((key, value)) = set.split_once('=') else {
            let failure = CliError::usage(format!(
                "`--set {set}` is not of the form SECTION.KEY=VALUE"
            ));
            return Err(failure.with_hint("antiphon config default"));
        };
        flags.push((key.trim().to_owned(), value.trim().to_owned()));
    }
    flags.extend_from_slice(overrides);
    Ok(flags)
}

/// Writes the non-default values to a new file. Returns false if the file already exists.
pub fn write(path: &Path, layered: &LayeredConfig) -> Result<bool, CliError> {
    use std::io::Write as _;
    let opened = std::fs::File::options()
        .write(true)
        .create_new(true)
        .open(path);
    let mut file = match opened {
        Ok(file) => file,
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {
            warn_unsaved_flags(path, layered);
            return Ok(false);
        }
        Err(error) => {
            return Err(CliError::unwritable(path, &error));
        }
    };
    file.write_all(text(layered).as_bytes())?;
    eprintln!("wrote {}", path.display());
    Ok(true)
}

/// Warns about each value set by a flag, because it is not saved and will not apply at the next
/// start.
fn warn_unsaved_flags(path: &Path, layered: &LayeredConfig) {
    let values = layered.values();
    let flags = values
        .iter()
        .filter(|(_, _, origin)| *origin == ConfigOrigin::Flag);
    for (key, value, _) in flags {
        eprintln!(
            "note: {key} = {value} was set by a flag and is not saved; the existing file {} was not changed",
            path.display()
        );
    }
}

fn text(layered: &LayeredConfig) -> String {
    let mut text =
        String::from("# To list all keys and their defaults, run: antiphon config default\n");
    let mut section = String::new();
    for (key, value, origin) in layered.values() {
        let Some((key_section, name)) = key.split_once('.') else {
            continue;
        };
        if origin == ConfigOrigin::Default {
            continue;
        }
        if section != key_section {
            section = key_section.to_owned();
            text.push_str(&format!("\n[{section}]\n"));
        }
        text.push_str(&format!("{name} = {value}\n"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(site: &str, set: &[&str]) -> NodeConfigArgs {
        NodeConfigArgs {
            config: Some(PathBuf::from("/nonexistent/antiphon.toml")),
            site: Some(site.to_owned()),
            set: set.iter().map(|set| (*set).to_owned()).collect(),
            ..NodeConfigArgs::default()
        }
    }

    #[test]
    fn written_file_loads_as_same_configuration() {
        let members = [("cluster.join".to_owned(), "a:1,b:2".to_owned())];
        let layered = load(&args("fra", &["limits.connections = 7"]), &members).unwrap();
        let sources = ConfigSources {
            file: Some(("antiphon.toml".to_owned(), text(&layered))),
            ..ConfigSources::default()
        };
        let again = LayeredConfig::load(&sources).unwrap();
        assert_eq!(again.config, layered.config);
        assert_eq!(again.config.cluster.join, ["a:1", "b:2"]);
    }

    #[test]
    fn reload_fails_if_file_was_removed() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("antiphon.toml");
        let args = NodeConfigArgs {
            config: Some(path.clone()),
            ..args("fra", &[])
        };
        let without = ConfigLayers::new(args.clone(), Vec::new());
        assert!(
            without.read().is_ok(),
            "a file that never existed is not an error"
        );
        std::fs::write(&path, "[limits]\nconnections = 10\n").unwrap();
        let layers = ConfigLayers::new(args, Vec::new());
        assert_eq!(layers.read().unwrap().config.limits.connections, 10);
        std::fs::remove_file(&path).unwrap();
        let faults = layers.read().unwrap_err();
        assert_eq!(faults[0].location, path.display().to_string());
        assert!(faults[0].message.contains("is now missing"), "{faults:?}");
    }

    #[test]
    fn set_flag_without_value_is_usage_error() {
        let failure = load(&args("fra", &["limits.connections"]), &[]).unwrap_err();
        assert_eq!(failure.exit, Exit::Usage);
    }

    #[test]
    fn existing_file_is_not_overwritten() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("antiphon.toml");
        std::fs::write(&path, "# mine\n").unwrap();
        let layered = load(&args("fra", &[]), &[]).unwrap();
        write(&path, &layered).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "# mine\n");
    }
}
