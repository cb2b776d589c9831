//! Generates the unary RPC methods and assigns their request IDs.
//!
//! A request whose ID is empty gets one before its first attempt. Retry logic is in `call`.

use proto_api::rpc::Rpc;

use tonic::Status;
use tonic::codegen::http::uri::PathAndQuery;

use crate::CallError;
use crate::call::{CallEffect, ClientCore};

/// Generates a request ID if it is empty, and returns it. Returns `None` if this request type has no
/// ID.
pub(crate) fn ensure_request_id(request: &mut impl Rpc, core: &ClientCore) -> Option<String> {
    let id = request.request_id_mut()?;
    if id.is_empty() {
        *id = core.request_id();
    }
    Some(id.clone())
}

/// Maximum size of a response in bytes. The largest is a report with many rows.
pub(crate) const RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Calls the RPC that takes `request`.
pub(crate) async fn call<R: Rpc>(
    core: &ClientCore,
    mut request: R,
) -> Result<R::Response, CallError> {
    let id = ensure_request_id(&mut request, core);
    let effect = match (R::READ_ONLY, &id) {
        (true, _) => CallEffect::Reads,
        (false, Some(_)) => CallEffect::Changes,
        (false, None) => CallEffect::ChangesWithoutId,
    };
    let invoke = |channel, request| async move {
        let mut stub =
            tonic::client::Grpc::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
        let not_ready = |error| Status::unknown(format!("Service was not ready: {error}"));
        stub.ready().await.map_err(not_ready)?;
        let codec = grpc::codec::SmallBuffers::default();
        stub.unary(request, PathAndQuery::from_static(R::PATH), codec).await
    };
    let result = core.call(core.policy(effect), request, invoke).await;
    result.map_err(|error| error.with_request_id(id))
}

/// Generates one method for each `name(Request) -> Response, CallEffect;` entry.
macro_rules! calls {
    ($stub:ty; $($(#[$doc:meta])* $name:ident($request:ty) -> $answer:ty, $effect:ident;)*) => {
        $(
            $(#[$doc])*
            pub async fn $name(&self, mut request: $request) -> Result<$answer, $crate::CallError> {
                let id = $crate::unary::ensure_request_id(&mut request, &self.core);
                let shape = self.core.policy($crate::call::CallEffect::$effect);
                self.core
                    .call(shape, request, |channel, request| async move {
                        <$stub>::new(channel)
                            .max_decoding_message_size($crate::unary::RESPONSE_BYTES_MAX)
                            .$name(request)
                            .await
                    })
                    .await
                    .map_err(|error| error.with_request_id(id))
            }
        )*
    };
}

pub(crate) use calls;
