//! Tests that a channel account's data stays reachable through edits of the routing configuration.

use auth::v1::CreateVisitorTokenRequest;
use bytes::Bytes;
use client::Client;
use client::api::{self, OpenRequest, OpenResponse};
use codec::routing_toml::SAMPLE;
use customers::v1 as customer;
use files::v1::{CreateUploadRequest, GetDownloadRequest};
use platform::Env;
use server::dev::{DevCluster, DevOptions};
use tickets::v1::{CreateTicketRequest, ListMyTicketsRequest, ListTicketsRequest};

use crate::engine::conversations::{
    anonymous_client_of, client_of, env_with_running_clock, formed_with, texts,
};
use crate::help_desk::attached_files::transfer;
use crate::help_desk::channel_failover::until;
use crate::operations::late_site::cell_of;

const ACCOUNT: &str = "shop";
const FILE: Bytes = Bytes::from_static(b"\x89PNG\r\n\x1a\na damaged parcel");

/// Returns a routing configuration that has [`ACCOUNT`] at `site`.
fn config_at(site: &str) -> String {
    format!(
        "{SAMPLE}\n[attribute.level]\nvalues = [\"gold\"]\n\
         [channel_account.{ACCOUNT}]\nchannel = \"web\"\nsite = \"{site}\"\nqueue = \"account-en\"\n"
    )
}

fn message(customer: &str, text: &str) -> OpenRequest {
    OpenRequest {
        request_id: format!("{customer}-{text}"),
        account: ACCOUNT.to_owned(),
        customer: customer.to_owned(),
        language: "en".to_owned(),
        text: text.to_owned(),
        ..OpenRequest::default()
    }
}

/// Three sites with a cell each. [`ACCOUNT`] starts at `fra`.
struct Company {
    env: Env,
    dev: DevCluster,
    admin: Client,
}

/// A visitor who has a ticket and a file.
struct Visitor {
    client: Client,
    download: GetDownloadRequest,
    customer_id: String,
}

impl Company {
    async fn start(seed: u64) -> Self {
        let (env, _) = env_with_running_clock(seed);
        let routing_config = Some(config_at("fra"));
        let options = DevOptions { one_cell: false, routing_config, ..DevOptions::default() };
        let dev = formed_with(&env, options).await;
        let admin = client_of(&env, &dev.api_addresses()[..1]);
        Self { env, dev, admin }
    }

    /// Applies a configuration, and waits until every replica uses it.
    async fn apply(&self, toml: String) {
        self.apply_request(api::ApplyRoutingConfigRequest { toml, ..Default::default() }).await;
    }

    async fn apply_request(&self, request: api::ApplyRoutingConfigRequest) {
        let active = self.admin.call(api::GetRoutingConfigRequest::default()).await.unwrap();
        let request =
            api::ApplyRoutingConfigRequest { expected_version: active.version, ..request };
        let applied = self.admin.call(request).await.unwrap();
        assert!(applied.version > active.version, "{applied:?}");
        let adopted = async || {
            let mut cells =
                self.dev.nodes().iter().flat_map(|node| node.cells().serving_replicas());
            cells.all(|cell| cell.routing_config_version() == applied.version).then_some(())
        };
        until("the cells adopt the configuration", adopted).await;
    }

    async fn write(&self, customer: &str, text: &str) -> OpenResponse {
        self.admin.customer().open(message(customer, text)).await.unwrap()
    }

    async fn visitor(&self) -> Visitor {
        let addresses = &self.dev.api_addresses()[..1];
        let anonymous = anonymous_client_of(&self.env, addresses);
        let request =
            CreateVisitorTokenRequest { account: ACCOUNT.to_owned(), ..Default::default() };
        let client = anonymous.with_token(&anonymous.call(request).await.unwrap().token).unwrap();
        let request = OpenRequest { asynchronous: true, ..message("", "hello") };
        let conversation_id = client.customer().open(request).await.unwrap().conversation_id;
        let request = CreateUploadRequest {
            conversation_id: conversation_id.clone(),
            name: "parcel.png".to_owned(),
            size_bytes: FILE.len() as u64,
        };
        let path = client.call(request).await.unwrap().path;
        let stored = transfer(&self.env, &addresses[0], "PUT", &path, FILE).await;
        let stored: serde_json::Value = serde_json::from_slice(&stored).unwrap();
        let ticket =
            async || client.call(ListMyTicketsRequest::default()).await.unwrap().tickets.pop();
        until("the visitor has a ticket", ticket).await;
        let customer_id = self.customer_id(&conversation_id).await;
        let attachment_id = stored["id"].as_str().unwrap().to_owned();
        let download = GetDownloadRequest { conversation_id, attachment_id };
        Visitor { client, download, customer_id }
    }

    async fn customer_id(&self, conversation_id: &str) -> String {
        let conversation_id = conversation_id.to_owned();
        let request = customer::GetCustomerRequest { conversation_id, ..Default::default() };
        self.admin.call(request).await.unwrap().customer.unwrap().customer_id
    }

    async fn assert_found(&self, visitor: &Visitor) {
        let path = self.admin.call(visitor.download.clone()).await.unwrap().path;
        let address = &self.dev.api_addresses()[0];
        assert_eq!(transfer(&self.env, address, "GET", &path, Bytes::new()).await, FILE);
        let history = visitor.client.call(ListMyTicketsRequest::default()).await.unwrap();
        assert_eq!(history.tickets.len(), 1);
        assert_eq!(self.customer_id(&visitor.download.conversation_id).await, visitor.customer_id);
        let customer_id = visitor.customer_id.clone();
        let export = customer::ExportCustomerRequest { customer_id, ..Default::default() };
        assert!(self.admin.call(export).await.unwrap().records_json.contains("parcel.png"));
    }

    async fn erase(&self, customer_id: String) {
        let reason = "on request".to_owned();
        let request = customer::EraseCustomerRequest { customer_id, reason, ..Default::default() };
        self.admin.call(request).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn data_is_found_after_its_account_is_moved_removed_and_added_again() {
    let company = Company::start(8801).await;
    let first = company.visitor().await;
    company.apply(config_at("sha")).await;
    company.assert_found(&first).await;
    let second = company.visitor().await;
    let other_tenant = format!("tenant = \"other\"\n{}", config_at("fra"));
    let restricted = format!("{}residency = [\"fra\", \"iad\", \"sha\"]\n", config_at("sha"));
    for toml in [restricted, SAMPLE.to_owned(), config_at("iad"), other_tenant] {
        company.apply(toml).await;
        company.assert_found(&first).await;
        company.assert_found(&second).await;
    }
    company.dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn erasure_reaches_the_cell_that_an_account_has_left() {
    let company = Company::start(8802).await;
    let visitor = company.visitor().await;
    company.apply(config_at("sha")).await;
    company.erase(visitor.customer_id).await;
    let is_erased = async || {
        let mut cells = company.dev.nodes().iter().flat_map(|node| node.cells().serving_replicas());
        let kinds = ["attachment", "customer_identity"];
        cells
            .all(|cell| kinds.iter().all(|kind| cell.view.records().usage_of(kind).records == 0))
            .then_some(())
    };
    until("no cell has the file or the identity", is_erased).await;
    company.dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn open_conversations_continue_when_their_account_moves_and_moves_back() {
    let company = Company::start(8803).await;
    let ann = company.write("ann", "one").await;
    company.apply(config_at("sha")).await;
    // The first of these is a retry.
    for text in ["one", "two"] {
        assert_eq!(company.write("ann", text).await.conversation_id, ann.conversation_id);
    }
    assert_eq!(texts(&company.admin, &ann.conversation_id).await, ["one", "two"]);
    let bob = company.write("bob", "one").await;
    assert_ne!(cell_of(&bob), cell_of(&ann));
    company.apply(config_at("fra")).await;
    assert_eq!(company.write("bob", "two").await.conversation_id, bob.conversation_id);
    assert_eq!(company.write("ann", "three").await.conversation_id, ann.conversation_id);
    company.dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn retry_after_a_move_creates_no_second_ticket() {
    let company = Company::start(8804).await;
    let request = CreateTicketRequest {
        request_id: "once".to_owned(),
        account: ACCOUNT.to_owned(),
        customer: "ann".to_owned(),
        subject: "Refund".to_owned(),
        ..Default::default()
    };
    let create = async || company.admin.call(request.clone()).await.unwrap().ticket.unwrap();
    let first = create().await;
    company.apply(config_at("sha")).await;
    assert_eq!(create().await.ticket_id, first.ticket_id);
    company.dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn first_conversation_after_a_move_has_the_level_of_its_customer() {
    let company = Company::start(8805).await;
    let csv = format!("identity.{ACCOUNT},level\nann,gold\n");
    let import = customer::ImportCustomersRequest { csv, ..Default::default() };
    company.admin.call(import).await.unwrap();
    company.apply(config_at("sha")).await;
    let conversation_id = company.write("ann", "hello").await.conversation_id;
    let found = company.admin.call(api::GetConversationRequest { conversation_id }).await;
    let attributes = found.unwrap().conversation.unwrap().attributes;
    assert!(attributes.iter().any(|attribute| attribute.value == "gold"), "{attributes:?}");
    company.dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn data_is_found_after_its_queue_is_renamed() {
    let company = Company::start(8806).await;
    let visitor = company.visitor().await;
    let rename = api::ApplyRoutingConfigRequest {
        toml: config_at("fra").replace("account-en", "support-en"),
        move_tickets: [("account-en".to_owned(), "support-en".to_owned())].into(),
        ..Default::default()
    };
    company.apply_request(rename).await;
    company.assert_found(&visitor).await;
    let filter = Some(tickets::v1::TicketFilter::default());
    let listed = company.admin.call(ListTicketsRequest { filter, ..Default::default() }).await;
    assert_eq!(listed.unwrap().tickets.len(), 1);
    company.dev.shutdown().await;
}
