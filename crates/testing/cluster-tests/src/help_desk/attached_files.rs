//! Tests of files in conversations, through the API port.

use auth::v1::CreateVisitorTokenRequest;
use bytes::Bytes;
use client::Client;
use client::api::{
    Attachment, BargeRequest, GetStatusResponse, GetTranscriptRequest, OpenRequest, SendRequest,
    SiteState, customer_transcript_item,
};
use files::v1::{CreateUploadRequest, GetDownloadRequest};
use http_body_util::{BodyExt, Full};
use hyper_util::rt::TokioIo;
use platform::{Env, memory};

use crate::engine::conversations::{anonymous_client_of, client_of, formed};
use crate::faults::sites::site_state;
use crate::operations::dev_cluster::status_until;

/// Sends a request that must succeed, and returns the response's body.
pub(crate) async fn transfer(
    env: &Env,
    address: &str,
    method: &str,
    path: &str,
    body: Bytes,
) -> Bytes {
    let (status, body) = try_transfer(env, address, method, path, body).await;
    assert_eq!(status, 200, "{body:?}");
    body
}

/// Sends a request, and returns the response's status and body.
pub(crate) async fn try_transfer(
    env: &Env,
    address: &str,
    method: &str,
    path: &str,
    body: Bytes,
) -> (http::StatusCode, Bytes) {
    let connection = TokioIo::new(env.network.dial(address).await.unwrap());
    let handshake = hyper::client::conn::http1::handshake(connection);
    let (mut sender, driving) = handshake.await.unwrap();
    let driving = async { drop(driving.await) };
    env.edge.spawn("http", driving).detach();
    let request = http::Request::builder().method(method).uri(path);
    let request = request.header("host", address).body(Full::new(body));
    let response = sender.send_request(request.unwrap()).await.unwrap();
    let status = response.status();
    (status, response.into_body().collect().await.unwrap().to_bytes())
}

/// Sends a stored picture, and a file that is not stored, as PDFs, and checks what the messages say.
async fn assert_claims_are_replaced(visitor: &Client, admin: &Client, id: &str, picture_id: &str) {
    let claim = |file_id: &str| Attachment {
        id: file_id.to_owned(),
        name: "invoice.pdf".to_owned(),
        content_type: "application/pdf".to_owned(),
        size_bytes: 1,
    };
    let attachments = vec![claim(picture_id), claim(&"a".repeat(64))];
    let send = SendRequest {
        conversation_id: id.to_owned(),
        attachments: attachments.clone(),
        ..SendRequest::default()
    };
    visitor.call(send).await.unwrap();
    let barge = BargeRequest { conversation_id: id.to_owned(), attachments, ..Default::default() };
    admin.call(barge).await.unwrap();
    let expected = ["invoice.pdf.png image/png", "invoice.pdf.bin application/octet-stream"];
    assert_eq!(shown_files(visitor, id).await, expected.repeat(2));
}

/// Returns the name and the type of each file in a conversation.
pub(crate) async fn shown_files(client: &Client, id: &str) -> Vec<String> {
    let request = GetTranscriptRequest { conversation_id: id.to_owned(), ..Default::default() };
    let mut shown = Vec::new();
    for item in client.call(request).await.unwrap().items {
        if let Some(customer_transcript_item::Content::Message(message)) = item.content {
            let files = message.attachments.iter();
            shown.extend(files.map(|file| format!("{} {}", file.name, file.content_type)));
        }
    }
    shown
}

#[tokio::test(start_paused = true)]
async fn file_survives_the_loss_of_the_site_that_received_it() {
    let env = memory::env(381);
    let dev = formed(&env, false).await;
    let addresses = dev.api_addresses();
    let anonymous = anonymous_client_of(&env, &addresses);
    let request = CreateVisitorTokenRequest {
        account: "web-us".to_owned(),
        ..CreateVisitorTokenRequest::default()
    };
    let token = anonymous.call(request).await.unwrap().token;
    let visitor = anonymous.with_token(&token).unwrap();
    let request = OpenRequest {
        language: "en".to_owned(),
        text: "the parcel is damaged".to_owned(),
        ..OpenRequest::default()
    };
    let opened = visitor.customer().open(request).await.unwrap();

    let picture = Bytes::from([&b"\x89PNG\r\n\x1a\n"[..], &vec![7; 600_000]].concat());
    let request = CreateUploadRequest {
        conversation_id: opened.conversation_id.clone(),
        name: "parcel.png".to_owned(),
        size_bytes: picture.len() as u64,
    };
    let path = visitor.call(request).await.unwrap().path;
    let stored = transfer(&env, &addresses[0], "PUT", &path, picture.clone()).await;
    let stored: serde_json::Value = serde_json::from_slice(&stored).unwrap();
    assert_eq!(stored["contentType"], "image/png");
    let picture_id = stored["id"].as_str().unwrap();
    let staff = client_of(&env, &addresses);
    assert_claims_are_replaced(&visitor, &staff, &opened.conversation_id, picture_id).await;

    dev.nodes()[0].kill().await;
    let is_lost = |status: &GetStatusResponse| site_state(status, "sha") == SiteState::Down;
    status_until(&env, &dev.nodes()[1], is_lost).await;
    let request = GetDownloadRequest {
        conversation_id: opened.conversation_id,
        attachment_id: stored["id"].as_str().unwrap().to_owned(),
    };
    let admin = client_of(&env, &addresses[1..]);
    let path = admin.call(request).await.unwrap().path;
    for address in &addresses[1..] {
        assert!(transfer(&env, address, "GET", &path, Bytes::new()).await == picture);
    }
    for node in &dev.nodes()[1..] {
        node.kill().await;
    }
}
