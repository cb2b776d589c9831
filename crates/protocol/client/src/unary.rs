//! Generates the unary RPC methods and assigns their request IDs.
//!
//! A request whose ID is empty gets one before its first attempt. Retry logic is in `call`.

use proto_api::rpc::Rpc;

use crate::call::ClientCore;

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
