//! Write-only secrets, such as the credentials of external services.
//!
//! A secret is in the vault as `secret/NAME`, with the purpose and the endpoint that it may be used
//! for. Neither can change without the value, and no RPC returns a value.

use std::sync::Arc;

use kit::recovery::endings::Ending;
use kit::{CONTROL_GROUP, SealedValue, SecretPurpose, Transaction, require};
use platform::outbound::address_guard::parse_url;
use ports::requests::errors::{field_invalid, not_found};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::{Auth, v1};

const PREFIX: &str = "secret/";
/// The start of the name of a secret that signs customers' identities. The account follows.
pub(crate) const IDENTITY_PREFIX: &str = "identity-";
/// The minimum length of an HS256 key (RFC 7518, section 3.2). Customers see what it signs, so they
/// could guess a weak key offline.
const IDENTITY_BYTES_MIN: usize = 32;
const PURPOSES: [(v1::SecretPurpose, SecretPurpose); 4] = [
    (v1::SecretPurpose::Model, SecretPurpose::Model),
    (v1::SecretPurpose::Crm, SecretPurpose::Crm),
    (v1::SecretPurpose::Bot, SecretPurpose::Bot),
    (v1::SecretPurpose::Backup, SecretPurpose::Backup),
];

/// Returns the name of the sealed value that holds a secret.
pub(crate) fn sealed_name(name: &str) -> String {
    format!("{PREFIX}{name}")
}

kit::declare_handlers!(|auth: &Arc<Auth>, request, call| {
    v1::SetSecretRequest => set(auth, request, call).await,
    v1::ListSecretsRequest => list(auth, request).await,
    v1::DeleteSecretRequest => delete(auth, request, call).await,
});

/// Returns a request's purpose, after checking that the endpoint fits it.
fn check_purpose(request: &v1::SetSecretRequest) -> Result<Option<SecretPurpose>, Refusal> {
    let found = PURPOSES.into_iter().find(|(api, _)| *api == request.purpose());
    let purpose = found.map(|(_, purpose)| purpose);
    let url = &request.endpoint_url;
    match purpose {
        None => require(url.is_empty(), "purpose", "is required with endpoint_url")?,
        Some(SecretPurpose::Backup) if url.is_empty() => {}
        Some(_) => {
            parse_url(url).map_err(|error| field_invalid("endpoint_url", error))?;
        }
    }
    Ok(purpose)
}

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
    let purpose = check_purpose(request)?;
    let name = sealed_name(&request.name);
    let rule = || async {
        let earlier = auth.get::<SealedValue>(&name).await?.map(|earlier| earlier.value);
        let mut sealed = auth.context.vault.seal(&name, request.value.as_bytes());
        if let Some(purpose) = purpose {
            sealed = sealed.bind(purpose, &request.endpoint_url);
        } else if request.name.starts_with(IDENTITY_PREFIX) {
            sealed.purpose = auth.identity_purpose(earlier.as_ref(), request.value.as_bytes());
        }
        let mut transaction = Transaction::default();
        transaction.put(&sealed);
        // Replacing a leaked secret must work while the store is full, and so must a first backup.
        let replaces = earlier.is_some();
        if purpose == Some(SecretPurpose::Backup) || replaces {
            transaction.use_reserve();
        }
        // Whoever has the former identity secret could pose as any customer after a restore.
        if replaces && request.name.starts_with(IDENTITY_PREFIX) {
            let now_ms = auth.context.now_ms();
            transaction.outlast_restores(&Ending::without::<SealedValue>(&name, now_ms));
        }
        Ok((transaction, ()))
    };
    auth.context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    let shown = auth.context.store.read_back(auth.get::<SealedValue>(&name)).await?;
    Ok(v1::SetSecretResponse { secret: shown.and_then(|sealed| describe(sealed.value)) })
}

/// Returns what may be shown of a secret.
fn describe(sealed: SealedValue) -> Option<v1::Secret> {
    let found = PURPOSES.into_iter().find(|(_, known)| known.name() == sealed.purpose);
    Some(v1::Secret {
        name: sealed.name.strip_prefix(PREFIX)?.to_owned(),
        updated_wall_ms: sealed.updated_wall_ms,
        purpose: found.map_or(v1::SecretPurpose::Unspecified, |(api, _)| api).into(),
        endpoint_url: sealed.endpoint_url,
    })
}

async fn list(
    auth: &Auth,
    request: &v1::ListSecretsRequest,
) -> Result<v1::ListSecretsResponse, Refusal> {
    let page = auth.list::<SealedValue>(PREFIX, request.page_size, &request.page_token).await?;
    let secrets = page.items.into_iter().filter_map(|sealed| describe(sealed.value));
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
        transaction.outlast_restores(&Ending::without::<SealedValue>(&name, auth.context.now_ms()));
        Ok((transaction, v1::DeleteSecretResponse {}))
    };
    auth.context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await
}
