//! The sample company's travel shop: the API that the sample procedures call, and a page on which a
//! signed-in customer talks to the bot.
//!
//! Every customer starts with the same orders. Changes are kept in memory.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::Html;
use axum::routing::{get, post, put};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use listener::{ListenerLimits, ListenerRole, Server, ServiceSet};
use parking_lot::Mutex;
use platform::Env;
use ring::hmac;
use serde_json::{Value, json};

use crate::seed::bots::ACCOUNT;

/// The token that the API requires.
pub(super) const API_TOKEN: &str = "sample-shop-token";
/// The key that signs the identity of the shop's customer.
pub(super) const IDENTITY_KEY: &str = "sample-shop-identity-key-not-for-production";
/// How far the shop's port is above the first site's API port.
const PORT_OFFSET: u16 = 3;
const SHIPPED_ORDER: &str = "MT-1001";
const OPEN_ORDERS: [&str; 2] = ["MT-1002", "MT-1003"];
const ADDRESS: &str = "Gartenweg 4, 60311 Frankfurt";
/// The most changes that are remembered.
const CHANGES_MAX: usize = 1_000;

/// The running shop, which stops when it is dropped.
pub struct Shop {
    /// The origin of its page and its API.
    pub url: String,
    _server: Server,
}

#[derive(Clone, Default)]
struct Order {
    new_address: Option<String>,
    is_canceled: bool,
}

/// The customer's ID and the order number.
type OrderKey = (String, String);
type Reply = Result<String, StatusCode>;

#[derive(Default)]
struct Orders {
    changed: BTreeMap<OrderKey, Order>,
    /// The response to each change, by its idempotency key.
    responses: BTreeMap<String, String>,
}

type Shared = State<Arc<Mutex<Orders>>>;

impl Shop {
    /// Starts the shop beside the cluster whose first site has this API port and address.
    pub async fn start(env: &Env, api_port: u16, api_address: &str) -> std::io::Result<Self> {
        let port = if api_port == 0 { 0 } else { api_port + PORT_OFFSET };
        let socket = env.network.listen(SocketAddr::from((Ipv4Addr::LOCALHOST, port))).await?;
        let url = format!("http://{}", socket.local_addr()?);
        let api_address = api_address.to_owned();
        let clock = env.clock.clone();
        let home = move || std::future::ready(Html(page(&api_address, clock.now_ms())));
        let router = Router::new()
            .route("/", get(home))
            .route("/customers/{customer}/orders/{order}", get(track))
            .route("/customers/{customer}/orders/{order}/address", put(change_address))
            .route("/customers/{customer}/orders/{order}/cancel", post(cancel))
            .with_state(Arc::<Mutex<Orders>>::default());
        let role = ListenerRole::Clients(ServiceSet {
            routes: tonic::service::Routes::from(router),
            metrics: None,
            executor: env.edge.clone(),
        });
        let limits = ListenerLimits::api(64, Duration::from_secs(600));
        Ok(Self { url, _server: Server::start(socket, role, limits, &env.random) })
    }
}

/// Returns the shop's page, with the widget and a JWT that identifies the customer for a day.
fn page(api_address: &str, now_ms: u64) -> String {
    let claims = json!({"sub": "jo@example.com", "name": "Jo", "exp": now_ms / 1_000 + 86_400});
    let parts = [json!({"alg": "HS256"}), claims];
    let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let key = hmac::Key::new(hmac::HMAC_SHA256, IDENTITY_KEY.as_bytes());
    let signature = URL_SAFE_NO_PAD.encode(hmac::sign(&key, signed.as_bytes()));
    include_str!("shop.html")
        .replace("{api}", api_address)
        .replace("{account}", ACCOUNT)
        .replace("{identity}", &format!("{signed}.{signature}"))
}

fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

impl Orders {
    fn find(&self, headers: &HeaderMap, key: &OrderKey) -> Result<Order, StatusCode> {
        if header_text(headers, header::AUTHORIZATION.as_str()) != format!("Bearer {API_TOKEN}") {
            return Err(StatusCode::UNAUTHORIZED);
        }
        if key.1 != SHIPPED_ORDER && !OPEN_ORDERS.contains(&key.1.as_str()) {
            return Err(StatusCode::NOT_FOUND);
        }
        Ok(self.changed.get(key).cloned().unwrap_or_default())
    }

    /// Changes an order that is still open, once for each idempotency key.
    fn change(
        &mut self,
        headers: &HeaderMap,
        key: OrderKey,
        edit: impl FnOnce(&mut Order),
    ) -> Reply {
        let mut order = self.find(headers, &key)?;
        let request = header_text(headers, "idempotency-key");
        if let Some(response) = self.responses.get(request) {
            return Ok(response.clone());
        }
        if key.1 == SHIPPED_ORDER || order.is_canceled {
            return Err(StatusCode::CONFLICT);
        }
        if self.responses.len() >= CHANGES_MAX {
            *self = Self::default();
        }
        edit(&mut order);
        let response = describe(&key.1, &order);
        self.responses.insert(request.to_owned(), response.clone());
        self.changed.insert(key, order);
        Ok(response)
    }
}

fn describe(number: &str, order: &Order) -> String {
    let [en, de, hans, hant] = if order.is_canceled {
        ["canceled", "storniert", "已取消", "已取消"]
    } else if number == SHIPPED_ORDER {
        ["on its way", "unterwegs", "运输中", "運送中"]
    } else {
        ["being packed", "wird verpackt", "打包中", "包裝中"]
    };
    let status = json!({"en": en, "de": de, "hans": hans, "hant": hant});
    json!({"status": status, "address": order.new_address.as_deref().unwrap_or(ADDRESS)})
        .to_string()
}

async fn track(State(orders): Shared, Path(key): Path<OrderKey>, headers: HeaderMap) -> Reply {
    let order = orders.lock().find(&headers, &key)?;
    Ok(describe(&key.1, &order))
}

async fn change_address(
    State(orders): Shared,
    Path(key): Path<OrderKey>,
    headers: HeaderMap,
    body: String,
) -> Reply {
    let body: Value = serde_json::from_str(&body).map_err(|_| StatusCode::BAD_REQUEST)?;
    let address = body["address"].as_str().ok_or(StatusCode::BAD_REQUEST)?;
    orders.lock().change(&headers, key, |order| order.new_address = Some(address.to_owned()))
}

async fn cancel(State(orders): Shared, Path(key): Path<OrderKey>, headers: HeaderMap) -> Reply {
    orders.lock().change(&headers, key, |order| order.is_canceled = true)
}
