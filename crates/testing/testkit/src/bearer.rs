//! Bearer tokens for clients that use the generated gRPC stubs instead of the SDK.

use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// An expiry time that no test or simulated clock reaches: 2100-01-01, in Unix milliseconds.
pub const FAR_FUTURE_WALL_MS: u64 = 4_102_444_800_000;

/// A connection that authenticates every request.
pub type AuthChannel = InterceptedService<Channel, Bearer>;

/// Adds an `authorization` header to each request that has none.
#[derive(Clone, Debug)]
pub struct Bearer(MetadataValue<Ascii>);

impl Interceptor for Bearer {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let metadata = request.metadata_mut();
        if !metadata.contains_key("authorization") {
            metadata.insert("authorization", self.0.clone());
        }
        Ok(request)
    }
}

/// Makes `channel` send `token` with every request.
///
/// # Panics
/// Panics if the token is not ASCII text.
pub fn with_token(channel: Channel, token: &str) -> AuthChannel {
    let header = format!("Bearer {token}").parse();
    let mut header: MetadataValue<Ascii> = header.expect("a token is ASCII text");
    header.set_sensitive(true);
    InterceptedService::new(channel, Bearer(header))
}
