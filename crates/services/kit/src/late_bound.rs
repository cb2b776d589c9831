//! A service's reference to one that depends on it.

use std::sync::{Arc, OnceLock, Weak};

use ports::requests::errors::not_leader;
use proto_api::v1::Refusal;

/// A reference to a service that is created later, because it depends on the holder.
///
/// The holder declares the trait `T`, and the later service sets itself when it registers. The
/// reference is weak, so the two form no cycle, and a stopped node frees both.
pub struct LateBound<T: ?Sized>(Arc<OnceLock<Weak<T>>>);

impl<T: ?Sized> Clone for LateBound<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T: ?Sized> Default for LateBound<T> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<T: ?Sized> LateBound<T> {
    /// Binds the service. The caller keeps it alive, normally as the state of its handlers. Later
    /// calls have no effect.
    pub fn set(&self, service: &Arc<T>) {
        self.0.set(Arc::downgrade(service)).ok();
    }

    /// Returns the service.
    ///
    /// # Errors
    /// Returns a refusal with a retry hint while the node starts or shuts down.
    pub fn get(&self) -> Result<Arc<T>, Refusal> {
        let service = self.0.get().and_then(Weak::upgrade);
        service.ok_or_else(|| not_leader(None))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_is_reachable_only_between_its_binding_and_its_end() {
        let reference = LateBound::<u32>::default();
        assert!(reference.get().is_err());

        let service = Arc::new(7);
        reference.set(&service);
        assert_eq!(*reference.get().unwrap(), 7);

        drop(service);
        assert!(reference.get().is_err());
    }
}
