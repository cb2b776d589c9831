//! The effective configuration of a running node, and configuration reload.
//!
//! A reload with any error changes nothing. A valid reload applies only the keys marked live and
//! reports every other changed key as requiring a restart. The `cli` crate reads the file and the
//! environment. Components subscribe to pick up new values.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::keys::is_live;
use super::{Config, ConfigFault, KeyChange, Layered};

/// Re-reads the configuration sources of the process.
pub trait Settings: Send + Sync + 'static {
    /// Loads the configuration from the current contents of its sources.
    ///
    /// # Errors
    /// Returns every error in every layer. The list is never empty.
    fn read(&self) -> Result<Layered, Vec<ConfigFault>>;
}

/// The result of a configuration reload.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Reloaded {
    /// Changed keys that took effect.
    pub taken: Vec<KeyChange>,
    /// Changed keys that require a restart. Their old values remain in effect until then.
    pub waiting: Vec<KeyChange>,
}

/// A handle to the effective configuration. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Live {
    in_force: Arc<Mutex<Layered>>,
    config: Arc<watch::Sender<Config>>,
    settings: Option<Arc<dyn Settings>>,
    /// Held for a whole reload, so concurrent reloads take effect in the order in which they read
    /// the sources.
    reading: Arc<Mutex<()>>,
}

impl Live {
    pub(crate) fn new(layered: Layered, settings: Option<Arc<dyn Settings>>) -> Self {
        let config = watch::Sender::new(layered.config.clone());
        Self {
            in_force: Arc::new(Mutex::new(layered)),
            config: Arc::new(config),
            settings,
            reading: Arc::default(),
        }
    }

    /// Returns the effective configuration with the origin of each value.
    pub(crate) fn layered(&self) -> Layered {
        self.in_force.lock().clone()
    }

    /// Subscribes to changes of the effective configuration.
    pub(crate) fn follow(&self) -> watch::Receiver<Config> {
        self.config.subscribe()
    }

    /// Returns true if the configuration has sources that can be re-read.
    pub(crate) fn can_reload(&self) -> bool {
        self.settings.is_some()
    }

    /// Re-reads the sources and applies the keys that can change at runtime.
    pub(crate) fn reload(&self) -> Result<Reloaded, Vec<ConfigFault>> {
        let Some(settings) = &self.settings else {
            return Ok(Reloaded::default());
        };
        let _one_at_a_time = self.reading.lock();
        let later = settings.read()?;
        let problems = later.config.problems();
        if !problems.is_empty() {
            return Err(problems.into_iter().map(ConfigFault::from).collect());
        }
        let mut in_force = self.in_force.lock();
        let changes = in_force.changes(&later.config);
        let (taken, waiting): (Vec<_>, Vec<_>) =
            changes.into_iter().partition(|change| is_live(&change.key));
        *in_force = in_force.taking(&later, super::keys::LIVE);
        let config = in_force.config.clone();
        self.config.send_if_modified(|before| {
            let differs = *before != config;
            *before = config;
            differs
        });
        Ok(Reloaded { taken, waiting })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::super::Sources;
    use super::*;

    /// An in-memory configuration file that a test can modify.
    #[derive(Default)]
    struct File(Mutex<String>);

    impl Settings for File {
        fn read(&self) -> Result<Layered, Vec<ConfigFault>> {
            Layered::load(&Sources {
                file: Some(("antiphon.toml".to_owned(), self.0.lock().clone())),
                ..Sources::default()
            })
        }
    }

    fn running(text: &str) -> (Arc<File>, Live) {
        let file = Arc::new(File(Mutex::new(text.to_owned())));
        let live = Live::new(file.read().unwrap(), Some(file.clone()));
        (file, live)
    }

    fn keys(changes: &[KeyChange]) -> Vec<&str> {
        changes.iter().map(|change| change.key.as_str()).collect()
    }

    const BEFORE: &str = "[site]\nname = \"fra\"\n[limits]\nconnections = 10\n";

    #[test]
    fn reload_applies_live_keys_and_reports_the_rest() {
        let (file, live) = running(BEFORE);
        let mut follower = live.follow();
        *file.0.lock() = "[site]\nname = \"fra\"\nregion = \"eu\"\n\n[limits]\nconnections = 20\n\
                          log_segment_mib = 8\n[log]\nlevel = \"debug\"\n"
            .to_owned();
        let reloaded = live.reload().unwrap();
        assert_eq!(keys(&reloaded.taken), ["limits.connections", "log.level"]);
        assert_eq!(
            keys(&reloaded.waiting),
            ["site.region", "limits.log_segment_mib"]
        );
        assert_eq!(
            (
                reloaded.taken[0].old.as_str(),
                reloaded.taken[0].new.as_str()
            ),
            ("10", "20")
        );
        assert!(follower.has_changed().unwrap());
        let config = follower.borrow_and_update().clone();
        assert_eq!(
            (config.limits.connections, config.limits.log_segment_mib),
            (20, 64)
        );
        let shown = live.layered();
        assert_eq!(
            shown.origin("limits.connections").unwrap().to_string(),
            "antiphon.toml:6"
        );
        assert_eq!(
            shown.origin("site.region"),
            Some(&super::super::Origin::Default)
        );
        // Keys that need a restart are reported on every reload. Applied keys are reported once.
        let again = live.reload().unwrap();
        assert_eq!(keys(&again.taken), [""; 0]);
        assert_eq!(
            keys(&again.waiting),
            ["site.region", "limits.log_segment_mib"]
        );
        assert!(!follower.has_changed().unwrap());
    }

    /// A loader that counts overlapping reads.
    #[derive(Default)]
    struct Watched {
        reads: AtomicU64,
        overlaps: AtomicU64,
    }

    impl Settings for Watched {
        fn read(&self) -> Result<Layered, Vec<ConfigFault>> {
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
        let watched = Arc::new(Watched::default());
        let live = Live::new(watched.read().unwrap(), Some(watched.clone()));
        std::thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| (0..50).for_each(|_| drop(live.reload())));
            }
        });
        assert_eq!(watched.overlaps.load(Ordering::SeqCst), 0);
    }

    #[test]
    fn invalid_reload_changes_nothing() {
        let (file, live) = running(BEFORE);
        for (text, place) in [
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
            let faults = live.reload().unwrap_err();
            assert_eq!(faults[0].place, place);
            assert_eq!(live.layered().config.limits.connections, 10);
        }
    }

    #[test]
    fn removed_key_reverts_to_default() {
        let (file, live) = running(BEFORE);
        *file.0.lock() = "[site]\nname = \"fra\"\n".to_owned();
        assert_eq!(keys(&live.reload().unwrap().taken), ["limits.connections"]);
        assert_eq!(live.layered().config.limits.connections, 4_096);
        assert_eq!(
            live.layered().origin("limits.connections"),
            Some(&super::super::Origin::Default)
        );
    }
}
