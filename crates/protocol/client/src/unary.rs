//! Generates the unary RPC methods and assigns their request IDs.
//!
//! A request whose ID is empty gets one before its first attempt. Retry logic is in `call`, and
//! handles only encoded messages, so that it is compiled once for all RPCs.

use prost::Message as _;
use proto_api::rpc::{Rpc, encode};
use tonic::Status;

use crate::CallError;
use crate::call::{CallPolicy, ClientCore};

/// Generates a request ID if it is empty, and returns it. Returns `None` if this request type has no
/// ID.
pub(crate) fn ensure_request_id(request: &mut impl Rpc, core: &ClientCore) -> Option<String> {
    let id = request.request_id_mut()?;
    if id.is_empty() {
        *id = core.request_id();
    }
    Some(id.clone())
}

/// Calls the RPC that takes `request`.
pub(crate) async fn call<R: Rpc>(
    core: &ClientCore,
    policy: CallPolicy,
    mut request: R,
) -> Result<R::Response, CallError> {
    let id = ensure_request_id(&mut request, core);
    let error = match core.call(policy, R::PATH, encode(&request)).await {
        Ok(response) => match R::Response::decode(response) {
            Ok(response) => return Ok(response),
            Err(error) => CallError::from_status(&Status::internal(error.to_string())),
        },
        Err(error) => error,
    };
    Err(error.with_request_id(id))
}

/// Generates one method for each `name(Request) -> Response, CallEffect;` entry.
macro_rules! calls {
    ($($(#[$doc:meta])* $name:ident($request:ty) -> $answer:ty, $effect:ident;)*) => {
        $(
            $(#[$doc])*
            pub async fn $name(&self, request: $request) -> Result<$answer, $crate::CallError> {
                let policy = self.core.policy($crate::call::CallEffect::$effect);
                $crate::unary::call(&self.core, policy, request).await
            }
        )*
    };
}

pub(crate) use calls;
