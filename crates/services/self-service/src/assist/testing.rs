//! The real [`Models`] and a server for them to call, for the tests of the services that use models.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use kit::testing::MemoryStore;
use kit::{CONTROL_GROUP, ServiceContext, Transaction};
use listener::{ListenerLimits, ListenerRole, Server, ServiceSet};
use platform::{Env, Network as _};

use crate::Models;
use crate::assist::stored::{Endpoint, Settings};

/// How far a paused clock may jump while a request is in a socket.
const TICK: Duration = Duration::from_millis(5);

/// Returns a client that has no endpoint until [`ModelServer::connect`].
pub fn models(context: &ServiceContext) -> Arc<Models> {
    Arc::new(Models::new(context.clone(), &Default::default()))
}

/// What an endpoint has a model for.
#[derive(Debug, Clone, Copy)]
pub enum Task {
    /// `/chat/completions`
    Chat,
    /// `/embeddings`
    Embedding,
    /// `/audio/transcriptions`
    Transcription,
}

/// Keeps a timer pending. A paused clock jumps to the next one, which must not be a request's timeout.
async fn tick() {
    loop {
        tokio::time::sleep(TICK).await;
    }
}

/// Serves a test's routes on a loopback port, for as long as it is kept.
pub struct ModelServer {
    /// The origin.
    pub url: String,
    connections: AtomicU32,
    _server: Server,
}

impl ModelServer {
    /// Starts the server. It also works on a paused clock.
    ///
    /// # Errors
    /// Fails if no port is free.
    pub async fn start(env: &Env, router: axum::Router) -> io::Result<Self> {
        let port = platform::real::Tcp.listen(([127, 0, 0, 1], 0).into()).await?;
        let url = format!("http://{}", port.local_addr()?);
        let routes = router.into();
        let role =
            ListenerRole::Clients(ServiceSet { metrics: None, routes, executor: env.edge.clone() });
        let limits = ListenerLimits::api(64, Duration::from_secs(600));
        let server = Server::start(port, role, limits, &env.random);

        env.edge.spawn("ticks", tick()).detach();

        Ok(Self { url, connections: AtomicU32::new(0), _server: server })
    }

    /// Makes this server the only endpoint, outside every residency. Each call closes its circuit.
    pub fn connect(&self, memory: &MemoryStore, task: Task) {
        let mut endpoint = Endpoint {
            name: format!("test-{}", self.connections.fetch_add(1, Ordering::Relaxed)),
            url: self.url.clone(),
            allow_private_host: true,
            ..Endpoint::default()
        };
        let model = match task {
            Task::Chat => &mut endpoint.chat_model,
            Task::Embedding => &mut endpoint.embedding_model,
            Task::Transcription => &mut endpoint.transcription_model,
        };
        "test".clone_into(model);

        let mut writes = Transaction::default();
        writes.put(&Settings { endpoints: vec![endpoint], ..Settings::default() });
        memory.groups[CONTROL_GROUP as usize].commit(writes);
    }
}
