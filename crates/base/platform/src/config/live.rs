//! The effective configuration of a running node, and configuration reload.
//!
//! A reload with any error changes nothing. A valid reload applies only the keys marked live and
//! reports every other changed key as requiring a restart. The `cli` crate reads the file and the
//! environment. Components subscribe to pick up new values.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::{Config, ConfigError, KeyChange, LayeredConfig};

/// Re-reads the configuration sources of the process.
pub trait ConfigLoader: Send + Sync + 'static {
    /// Loads the configuration from the current contents of its sources.
    ///
    /// # Errors
    /// Returns every error in every layer. The list is never empty.
    fn read(&self) -> Result<LayeredConfig, Vec<ConfigError>>;
}

/// The result of a configuration reload.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReloadResult {
    /// Changed keys that took effect.
    pub applied: Vec<KeyChange>,
    /// Changed keys that require a restart. Their old values remain in effect until then.
    pub requires_restart: Vec<KeyChange>,
}

/// A handle to the effective configuration. Cheap to clone.
#[derive(Clone)]
pub struct LiveConfig {
    effective: Arc<Mutex<LayeredConfig>>,
    config: Arc<watch::Sender<Config>>,
    loader: Option<Arc<dyn ConfigLoader>>,
    /// Held for a whole reload, so concurrent reloads take effect in the order in which they read
    /// the sources.
    reload_lock: Arc<Mutex<()>>,
}

impl LiveConfig {
    /// Starts with `layered` in effect. Without a `loader`, a reload changes nothing.
    pub fn new(layered: LayeredConfig, loader: Option<Arc<dyn ConfigLoader>>) -> Self {
        let config = watch::Sender::new(layered.config.clone());
        Self {
            effective: Arc::new(Mutex::new(layered)),
            config: Arc::new(config),
            loader,
            reload_lock: Arc::default(),
        }
    }

    /// Returns the effective configuration with the origin of each value.
    pub fn layered(&self) -> LayeredConfig {
        self.effective.lock().clone()
    }

    /// Subscribes to changes of the effective configuration.
    pub fn subscribe(&self) -> watch::Receiver<Config> {
        self.config.subscribe()
    }

    /// Returns true if the configuration has sources that can be re-read.
    pub fn can_reload(&self) -> bool {
        self.loader.is_some()
    }

    /// Returns the configuration that a restart would use, without applying it, or `None` if there
    /// are no sources to read. Blocks on the disk.
    ///
    /// # Errors
    /// Returns every error in that configuration.
    pub fn read_sources(&self) -> Result<Option<LayeredConfig>, Vec<ConfigError>> {
        let Some(loader) = &self.loader else {
            return Ok(None);
        };
        let layered = loader.read()?;
        let problems = layered.config.problems();
        if !problems.is_empty() {
            return Err(problems.into_iter().map(ConfigError::from).collect());
        }
        Ok(Some(layered))
    }

    /// Re-reads the sources and applies the keys that can change at runtime.
    ///
    /// # Errors
    /// Returns every error in the new configuration. The old one remains in effect.
    pub fn reload(&self) -> Result<ReloadResult, Vec<ConfigError>> {
        let _one_at_a_time = self.reload_lock.lock();
        let Some(later) = self.read_sources()? else {
            return Ok(ReloadResult::default());
        };
        let mut effective = self.effective.lock();
        let changes = effective.changes(&later.config);
        let (applied, requires_restart): (Vec<_>, Vec<_>) =
            changes.into_iter().partition(|change| Config::is_live(&change.key));
        *effective = effective.with_live_keys_from(&later);
        let config = effective.config.clone();
        self.config.send_if_modified(|before| {
            let differs = *before != config;
            *before = config;
            differs
        });
        Ok(ReloadResult { applied, requires_restart })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::super::ConfigSources;
    use super::*;

    /// An in-memory configuration file that a test can modify.
    #[derive(Default)]
    struct File(Mutex<String>);

    impl ConfigLoader for File {
        fn read(&self) -> Result<LayeredConfig, Vec<ConfigError>> {
            LayeredConfig::load(&ConfigSources {
                file: Some(("antiphon.toml".to_owned(), self.0.lock().clone())),
                ..ConfigSources::default()
            })
        }
    }

    fn running(text: &str) -> (Arc<File>, LiveConfig) {
        let file = Arc::new(File(Mutex::new(text.to_owned())));
        let live = LiveConfig::new(file.read().unwrap(), Some(file.clone()));
        (file, live)
    }

    fn keys(changes: &[KeyChange]) -> Vec<&str> {
        changes.iter().map(|change| change.key.as_str()).collect()
    }

    const BEFORE: &str = "[site]\nname = \"fra\"\n[limits]\nconnections = 10\n";

    #[test]
    fn reload_applies_live_keys_and_reports_the_rest() {
        let (file, live) = running(BEFORE);
        let mut subscriber = live.subscribe();
        *file.0.lock() = "[site]\nname = \"fra\"\nregion = \"eu\"\n\n[limits]\nconnections = 20\n\
                          log_segment_mib = 8\n[log]\nlevel = \"debug\"\n"
            .to_owned();
        let reloaded = live.reload().unwrap();
        assert_eq!(keys(&reloaded.applied), ["limits.connections", "log.level"]);
        assert_eq!(keys(&reloaded.requires_restart), ["site.region", "limits.log_segment_mib"]);
        assert_eq!(
            (reloaded.applied[0].old.as_str(), reloaded.applied[0].new.as_str()),
            ("10", "20")
        );
        assert!(subscriber.has_changed().unwrap());
        let config = subscriber.borrow_and_update().clone();
        assert_eq!((config.limits.connections, config.limits.log_segment_mib), (20, 64));
        let shown = live.layered();
        assert_eq!(shown.origin("limits.connections").unwrap().to_string(), "antiphon.toml:6");
        assert_eq!(shown.origin("site.region"), Some(&super::super::ConfigOrigin::Default));
        // Keys that need a restart are reported on every reload. Applied keys are reported once.
        let again = live.reload().unwrap();
        assert_eq!(keys(&again.applied), [""; 0]);
        assert_eq!(keys(&again.requires_restart), ["site.region", "limits.log_segment_mib"]);
        assert!(!subscriber.has_changed().unwrap());
    }

    /// A loader that counts overlapping reads.
    #[derive(Default)]
    struct OverlapDetector {
        reads: AtomicU64,
        overlaps: AtomicU64,
    }

    impl ConfigLoader for OverlapDetector {
        fn read(&self) -> Result<LayeredConfig, Vec<ConfigError>> {
            if self.reads.fetch_add(1, Ordering::SeqCst) > 0 {
                self.overlaps.fetch_add(1, Ordering::SeqCst);
            }
            for _ in 0..100 {
                std::thread::yield_now();
            }
            self.reads.fetch_sub(1, Ordering::SeqCst);
            File(Mutex::new(BEFORE.to_owned())).read()
        }
    }

    #[test]
    fn concurrent_reloads_are_serialized() {
        let detector = Arc::new(OverlapDetector::default());
        let live = LiveConfig::new(detector.read().unwrap(), Some(detector.clone()));
        std::thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| (0..50).for_each(|_| drop(live.reload())));
            }
        });
        assert_eq!(detector.overlaps.load(Ordering::SeqCst), 0);
    }

    #[test]
    fn invalid_reload_changes_nothing() {
        let (file, live) = running(BEFORE);
        for (text, location) in [
            (
                "[site]\nname = \"fra\"\n[limits]\nconnections = 20\nconections = 1\n",
                "antiphon.toml:5:1",
            ),
            (
                "[site]\nname = \"fra\"\n[limits]\nconnections = 20\nconnection_age_s = 1\n",
                "limits.connection_age_s",
            ),
            (
                "[site]\nname = \"fra\"\n[limits]\nconnections = 20\n[log]\nlevel = \"lod\"\n",
                "log.level",
            ),
        ] {
            *file.0.lock() = text.to_owned();
            let errors = live.reload().unwrap_err();
            assert_eq!(errors[0].location, location);
            assert_eq!(live.layered().config.limits.connections, 10);
        }
    }

    #[test]
    fn removed_key_reverts_to_default() {
        let (file, live) = running(BEFORE);
        *file.0.lock() = "[site]\nname = \"fra\"\n".to_owned();
        assert_eq!(keys(&live.reload().unwrap().applied), ["limits.connections"]);
        assert_eq!(live.layered().config.limits.connections, 0);
        assert_eq!(
            live.layered().origin("limits.connections"),
            Some(&super::super::ConfigOrigin::Default)
        );
    }
}
