//! Stores and returns signatures. [`crate::reply::signature`] applies them.

use std::time::Duration;

use channel_adapter::html;
use kit::{CONTROL_GROUP, Entity as _, Order, Scan, Transaction, not_allowed, principal, require};
use proto_api::v1::{Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use types::text::is_blank;

use crate::model::policy::user_of;
use crate::reply::signature::{Author, LOGO_BYTES_MAX, SIGNATURE_VARIABLES, logo};
use crate::rules::actions::require_known;
use crate::stored::{Signature, SignatureTemplate};
use crate::{Shared, Tickets, v1};

/// How long a read waits for the control leader before it uses this node's replica.
const LEADER_WAIT: Duration = Duration::from_secs(2);

kit::declare_handlers!(|service: &Shared, request, call| {
    v1::GetSignatureRequest => get(service, request, call).await,
    v1::SetSignatureRequest => set_own(service, request, call).await,
    v1::SetMailboxSignatureRequest => set_template(service, request, call).await,
});

impl Tickets {
    pub(crate) async fn author(&self, caller: &Principal) -> Result<Author, Refusal> {
        let user = user_of(caller);
        let name = self.staff.get(&user)?.map(|user| user.display_name).unwrap_or_default();
        let own = self.context.store.get_or_local::<Signature>(&user).await?;
        let signature = own.map_or_else(|| name.clone(), |own| own.value.text);
        Ok(Author { name, signature })
    }

    /// Reads a mailbox's signature from this node's replica.
    pub(crate) fn signature_template(
        &self,
        account: &str,
    ) -> Result<Option<SignatureTemplate>, Refusal> {
        let found = self.context.store.local_control().get::<SignatureTemplate>(account)?;
        Ok(found.map(|found| found.value))
    }
}

async fn get(
    service: &Tickets,
    request: &v1::GetSignatureRequest,
    call: &ForwardCall,
) -> Result<v1::GetSignatureResponse, Refusal> {
    let author = service.author(principal(call)?).await?;
    let scan = Scan::prefix(SignatureTemplate::KIND, Order::Id, "");
    let store = &service.context.store;
    let from_leader = store.scan_all::<SignatureTemplate>(CONTROL_GROUP, scan);
    let templates = match tokio::time::timeout(LEADER_WAIT, from_leader).await {
        Ok(Ok(templates)) => templates,
        _ => store.local_control().all::<SignatureTemplate>()?,
    };
    let mut response = v1::GetSignatureResponse::default();
    for template in templates.into_iter().map(|stored| stored.value) {
        let filled_html = html::sanitize(&author.fill(&template));
        let SignatureTemplate { account, html, logo, logo_id } = template;
        if account == request.logo_account {
            response.logo = logo;
        }
        response.mailboxes.push(v1::MailboxSignature { account, html, filled_html, logo_id });
    }
    response.text = author.signature;
    Ok(response)
}

async fn set_own(
    service: &Tickets,
    request: &v1::SetSignatureRequest,
    call: &ForwardCall,
) -> Result<v1::SetSignatureResponse, Refusal> {
    let signature = Signature { user: user_of(principal(call)?), text: request.text.clone() };
    let rule = || async {
        let mut writes = Transaction::default();
        writes.put(&signature);
        Ok((writes, ()))
    };
    service.context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    let read = v1::GetSignatureRequest::default();
    let shown = service.context.store.read_back(get(service, &read, call)).await?;
    Ok(v1::SetSignatureResponse { text: shown.text })
}

async fn set_template(
    service: &Tickets,
    request: &v1::SetMailboxSignatureRequest,
    call: &ForwardCall,
) -> Result<v1::SetMailboxSignatureResponse, Refusal> {
    let mut template = SignatureTemplate {
        account: request.account.clone(),
        html: html::sanitize(&request.html),
        logo: request.logo.clone(),
        logo_id: String::new(),
    };
    require_known("html", &template.html, SIGNATURE_VARIABLES)?;
    let problem = "cannot refer to a file; send the image as the logo";
    require(!template.html.contains("src=\"cid:"), "html", problem)?;
    if !request.logo.is_empty() {
        let is_image = request.logo.len() <= LOGO_BYTES_MAX && logo(&template).is_some();
        let file = if is_image { service.files.small_mail("logo", &request.logo) } else { None };
        require(file.is_some(), "logo", "must be a PNG, JPEG or GIF image of at most 32 KiB")?;
        template.logo_id = file.map(|file| file.attachment.id).unwrap_or_default();
    }
    let is_removal = is_blank(&template.html) && template.logo.is_empty();
    let mailbox = service.channels.info(&request.account).filter(|channel| channel.is_email);
    if mailbox.is_none() && !is_removal {
        return Err(not_allowed("the channel account is not a mailbox"));
    }
    let rule = || async {
        let mut writes = Transaction::default();
        if is_removal {
            writes.delete::<SignatureTemplate>(&template.account);
        } else {
            writes.put(&template);
        }
        Ok((writes, ()))
    };
    service.context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    let read = v1::GetSignatureRequest::default();
    let shown = service.context.store.read_back(get(service, &read, call)).await?;
    Ok(v1::SetMailboxSignatureResponse {
        mailbox: shown.mailboxes.into_iter().find(|shown| shown.account == request.account),
    })
}
