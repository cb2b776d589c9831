//! Write-only secrets, such as the credentials of external services.
//!
//! Other services read a secret from the vault as `secret/NAME`. No RPC returns a value.

use std::sync::Arc;

use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{field_invalid, not_found};
use service_kit::{CONTROL_GROUP, SealedValue, Transaction};

use crate::{Auth, v1};

const PREFIX: &str = "secret/";
/// The start of the name of a secret that signs customers' identities. The account follows.
pub(crate) const IDENTITY_PREFIX: &str = "identity-";
/// The minimum length of an HS256 key (RFC 7518, section 3.2). Customers see what it signs, so they
/// could guess a weak key offline.
const IDENTITY_BYTES_MIN: usize = 32;

/// Returns the name of the sealed value that holds a secret.
pub(crate) fn sealed_name(name: &str) -> String {
    format!("{PREFIX}{name}")
}

service_kit::declare_handlers!(|auth: &Arc<Auth>, request, call| {
    v1::SetSecretRequest => set(auth, request, call).await,
    v1::ListSecretsRequest => list(auth, request).await,
    v1::DeleteSecretRequest => delete(auth, request, call).await,
});

async fn set(
    auth: &Auth,
    request: &v1::SetSecretRequest,
    call: &ForwardCall,
) -> Result<v1::SetSecretResponse, Refusal> {
    if request.name.starts_with(IDENTITY_PREFIX) && request.value.len() < IDENTITY_BYTES_MIN {
        let problem =
            format!("must have at least {IDENTITY_BYTES_MIN} bytes for an identity secret");
        return Err(field_invalid("value", problem));
    }
    let name = sealed_name(&request.name);
    let rule = || async {
        let mut transaction = Transaction::default();
        transaction.put(&auth.context.vault.seal(&name, request.value.as_bytes()));
        // Replacing a leaked secret must work while the store is full.
        if auth.get::<SealedValue>(&name).await?.is_some() {
            transaction.use_reserve();
        }
        Ok((transaction, v1::SetSecretResponse {}))
    };
    auth.context.store.write(call, (CONTROL_GROUP, &request.request_id), rule).await
}

async fn list(
    auth: &Auth,
    request: &v1::ListSecretsRequest,
) -> Result<v1::ListSecretsResponse, Refusal> {
    let page = auth.list::<SealedValue>(PREFIX, &request.page_token).await?;
    let secrets = page.items.into_iter().filter_map(|sealed| {
        Some(v1::Secret {
            name: sealed.value.name.strip_prefix(PREFIX)?.to_owned(),
            updated_wall_ms: sealed.value.updated_wall_ms,
        })
    });
    Ok(v1::ListSecretsResponse { secrets: secrets.collect(), next_page_token: page.next_cursor })
}

async fn delete(
    auth: &Auth,
    request: &v1::DeleteSecretRequest,
    call: &ForwardCall,
) -> Result<v1::DeleteSecretResponse, Refusal> {
    let name = sealed_name(&request.name);
    let rule = || async {
        let read = auth.get::<SealedValue>(&name).await?;
        let read = read.ok_or_else(|| not_found("secret", &request.name))?;
        let mut transaction = Transaction::default();
        transaction.require_unchanged(&read).delete::<SealedValue>(&name);
        Ok((transaction, v1::DeleteSecretResponse {}))
    };
    auth.context.store.write(call, (CONTROL_GROUP, &request.request_id), rule).await
}
