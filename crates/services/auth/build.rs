//! Generates the service's messages, and hides credentials from their `Debug` output.

use std::fmt::Write as _;

/// The messages that contain a password, a token or another secret.
const CONFIDENTIAL: &str = "AddUserRequest ChangePasswordRequest ConfirmTotpRequest \
    CreateApiKeyResponse CreateFirstAdminRequest CreateVisitorTokenRequest \
    CreateVisitorTokenResponse EnrollTotpRequest EnrollTotpResponse FinishSsoRequest \
    FinishSsoResponse ResetPasswordRequest SetSecretRequest SignInRequest SignInResponse \
    StartEnrollmentRequest StartEnrollmentResponse StartSsoResponse \
    GetPasswordLinkRequest PasswordLink UsePasswordLinkRequest";

fn main() -> proto_build::Result<()> {
    let descriptors = proto_build::public_package("antiphon.auth.v1", &["antiphon.auth.store.v1"])?;
    let generated = descriptors.with_file_name("antiphon.auth.v1.rs");
    let mut code = std::fs::read_to_string(&generated)?;
    for name in CONFIDENTIAL.split_whitespace() {
        let declaration = format!("pub struct {name} {{");
        code = code.replace(&declaration, &format!("#[prost(skip_debug)] {declaration}"));
        writeln!(
            code,
            "impl std::fmt::Debug for {name} {{
                fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {{
                    f.debug_struct({name:?}).finish_non_exhaustive()
                }}
            }}"
        )?;
    }
    Ok(std::fs::write(generated, code)?)
}
