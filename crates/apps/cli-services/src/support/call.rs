//! Calls an RPC and prints its response in the format that the user selected.
//!
//! Each generic method only encodes the request. The rest works on the API's descriptors, so that it
//! is compiled once for all RPCs.

use std::pin::Pin;

use anyhow::Context as _;
use prost::Message as _;
use prost::bytes::Bytes;
use prost_reflect::{DynamicMessage, Value};
use proto_api::rpc::{Rpc, encode};

use crate::support::connection::CliConnection;
use crate::support::error::{CliError, Exit, exit_for_missing_cells, page_or_early_end};
use crate::support::schema::Method;
use crate::support::{OutputFormat, json};

/// A command that has been started.
pub type Running<'a> = Pin<Box<dyn Future<Output = Result<Exit, CliError>> + 'a>>;

/// Prints an encoded response as text.
type Print<'a> = Box<dyn FnOnce(Bytes) -> Result<(), prost::DecodeError> + 'a>;

/// The pages of a list that a call reads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pages {
    First,
    All,
}

struct Call {
    path: &'static str,
    request: Bytes,
    pages: Pages,
}

impl Call {
    fn new<R: Rpc>(request: &R) -> Self {
        Self { path: R::PATH, request: encode(request), pages: Pages::First }
    }
}

impl CliConnection {
    /// Makes a call, and prints its response as JSON or passes it to `print`. If the response has
    /// `missing_cells`, also warns and returns [`Exit::Degraded`].
    pub fn show<'a, R: Rpc>(
        &'a self,
        request: R,
        print: impl FnOnce(R::Response) + 'a,
    ) -> Running<'a> {
        self.run(Call::new(&request), Box::new(|bytes| R::Response::decode(bytes).map(print)))
    }

    /// Like [`Self::show`], but reads all pages of a list and joins them into one response.
    pub fn show_all<R: Rpc>(&self, request: R, print: fn(R::Response)) -> Running<'_> {
        let call = Call { pages: Pages::All, ..Call::new(&request) };
        self.run(call, Box::new(move |bytes| R::Response::decode(bytes).map(print)))
    }

    /// Like [`Self::show`], but the text is the line `done` on stderr.
    pub fn submit<'a, R: Rpc>(&'a self, request: R, done: &'a str) -> Running<'a> {
        self.run(Call::new(&request), say(done))
    }

    fn run<'a>(&'a self, call: Call, print: Print<'a>) -> Running<'a> {
        Box::pin(async move {
            let method = Method::from_path(call.path)?;
            let request = DynamicMessage::decode(method.descriptor.input(), call.request);
            let request = request.context("the request is malformed")?;
            let response = self.send(&method, request, call.pages).await?;
            match self.output {
                OutputFormat::Json => json::print_message(&response)?,
                OutputFormat::Table => {
                    print(encode(&response)).context("the response is malformed")?
                }
            }
            Ok(exit_for_missing_cells(&strings(&response, "missing_cells")))
        })
    }

    /// Calls a unary method, with a new request ID unless the request has one.
    pub(crate) async fn send(
        &self,
        method: &Method,
        mut request: DynamicMessage,
        pages: Pages,
    ) -> Result<DynamicMessage, CliError> {
        let mut request_id = None;
        if let Some(Value::String(id)) = request.get_field_by_name_mut("request_id") {
            if id.is_empty() {
                *id = self.client.request_id();
            }
            request_id = Some(id.clone());
        }
        let mut response = DynamicMessage::new(method.descriptor.output());
        loop {
            let id = request_id.clone();
            let page =
                self.client.call_encoded(method.path, method.is_read_only(), id, encode(&request));
            let is_partial = !strings(&response, "missing_cells").is_empty();
            let Some(page) = page_or_early_end(page.await, is_partial)? else {
                return Ok(response);
            };
            response.merge(page).context("the response is malformed")?;
            if pages == Pages::First || !turn_page(&mut request, &mut response) {
                return Ok(response);
            }
        }
    }
}

fn say(line: &str) -> Print<'_> {
    Box::new(move |_| {
        eprintln!("{line}");
        Ok(())
    })
}

/// Moves the response's page token into the request. Returns false if there is no next page.
fn turn_page(request: &mut DynamicMessage, response: &mut DynamicMessage) -> bool {
    let token = response.take_field_by_name("next_page_token");
    token.is_some_and(|token| request.try_set_field_by_name("page_token", token).is_ok())
}

/// Returns the items of a list of strings, or none if the response has no such field.
pub(crate) fn strings(response: &DynamicMessage, name: &str) -> Vec<String> {
    let field = response.get_field_by_name(name);
    let items = field.as_deref().and_then(Value::as_list).unwrap_or_default();
    items.iter().filter_map(Value::as_str).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use proto_api::v1::{ListAgentsRequest, ListAgentsResponse};

    use super::*;

    /// Returns an empty request and `response`.
    fn exchange(response: ListAgentsResponse) -> (DynamicMessage, DynamicMessage) {
        let method = Method::from_path(ListAgentsRequest::PATH).unwrap().descriptor;
        let response = DynamicMessage::decode(method.output(), encode(&response)).unwrap();
        (DynamicMessage::new(method.input()), response)
    }

    #[test]
    fn page_token_is_used_once() {
        let page = ListAgentsResponse { next_page_token: "2".into(), ..Default::default() };
        let (mut request, mut response) = exchange(page);
        assert!(turn_page(&mut request, &mut response));
        assert_eq!(request.transcode_to::<ListAgentsRequest>().unwrap().page_token, "2");
        assert!(!turn_page(&mut request, &mut response));
    }

    #[test]
    fn finds_the_missing_cells_of_a_response() {
        let page = ListAgentsResponse { missing_cells: vec!["c2".into()], ..Default::default() };
        let (request, response) = exchange(page);
        assert_eq!(strings(&response, "missing_cells"), ["c2"]);
        assert!(strings(&request, "missing_cells").is_empty());
    }
}
