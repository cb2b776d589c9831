//! Customer records and attachments that a cluster has acknowledged, and how they are read back.

use anyhow::Context as _;
use client::api;
use serde_json::{Value, json};
use workload::admin::Admin;
use workload::ledger::random_image;

/// The size of an attachment that is uploaded under load.
pub(crate) const SMALL_FILE_BYTES: usize = 100_000;
const FILE_NAME: &str = "photo.png";

/// Something that the cluster must keep.
pub(crate) enum Stored {
    /// The response of `GetCustomer`.
    Customer(Value),
    Attachment {
        /// The request for `GetDownload`.
        download: Value,
        content: Vec<u8>,
    },
}

/// Uploads a file with random content to a conversation.
pub(crate) async fn upload(
    admin: &Admin,
    conversation_id: &str,
    size_bytes: usize,
    turn: usize,
) -> anyhow::Result<Stored> {
    let content = random_image(size_bytes, &admin.env.random);
    let request =
        json!({"conversationId": conversation_id, "name": FILE_NAME, "sizeBytes": content.len()});
    let grant = admin.call("attachments.v1.AttachmentService/CreateUpload", request).await?;
    let put = admin.http.put(file_url(admin, &grant, turn)?).body(content.clone());
    let stored: Value = serde_json::from_slice(&admin.send(put).await?)?;
    let download = json!({"conversationId": conversation_id, "attachmentId": stored["id"]});
    Ok(Stored::Attachment { download, content })
}

/// Returns the URL of an upload or a download. Successive turns use different nodes.
fn file_url(admin: &Admin, grant: &Value, turn: usize) -> anyhow::Result<String> {
    let path = grant["path"].as_str().context("the response has no path")?;
    Ok(format!("http://{}{path}", admin.nodes[turn % admin.nodes.len()]))
}

impl Stored {
    /// Returns the reference with which a message includes this, if it is an attachment.
    pub(crate) fn attachment(&self) -> Option<api::Attachment> {
        let Self::Attachment { download, content } = self else {
            return None;
        };
        Some(api::Attachment {
            id: download["attachmentId"].as_str()?.to_owned(),
            name: FILE_NAME.to_owned(),
            content_type: "image/png".to_owned(),
            size_bytes: content.len() as u64,
        })
    }

    /// Returns true if the cluster has an identical copy.
    pub(crate) async fn is_in(&self, admin: &Admin, turn: usize) -> anyhow::Result<bool> {
        match self {
            Self::Customer(expected) => {
                let request = json!({"customerId": expected["customer"]["customerId"]});
                let method = "customers.v1.CustomerService/GetCustomer";
                Ok(admin.call(method, request).await? == *expected)
            }
            Self::Attachment { download, content } => {
                let method = "attachments.v1.AttachmentService/GetDownload";
                let grant = admin.call(method, download.clone()).await?;
                let get = admin.http.get(file_url(admin, &grant, turn)?);
                Ok(admin.send(get).await? == *content)
            }
        }
    }
}
