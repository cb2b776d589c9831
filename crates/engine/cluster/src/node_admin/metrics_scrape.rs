//! Scrapes the metrics page from this node's own admin port for the support bundle.
//!
//! The request is bounded in size and time. If the port is disabled or does not respond, the bundle
//! has no metrics.

use std::time::Duration;

use platform::Network;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

/// Maximum response size, including headers. A node with hundreds of queues produces a few hundred
/// KiB.
const PAGE_BYTES_MAX: u64 = 2 * 1_024 * 1_024;
/// Timeout for the scrape. The page is generated from in-memory state.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(2);
/// The scrape request. With HTTP/1.0 the server ends the response by closing the connection, so no
/// chunked encoding needs to be parsed.
const SCRAPE_REQUEST: &[u8] = b"GET /metrics HTTP/1.0\r\n\r\n";

/// Fetches the metrics page from `address`, or returns the reason that it is unavailable.
///
/// An oversized page is an error, because a truncated page could be mistaken for a complete one.
pub(super) async fn metrics(network: &dyn Network, address: &str) -> Result<Vec<u8>, String> {
    match timeout(SCRAPE_TIMEOUT, read(network, address)).await {
        Ok(Ok(response)) if response.len() as u64 > PAGE_BYTES_MAX => {
            Err(format!("the metrics page exceeds {PAGE_BYTES_MAX} bytes"))
        }
        Ok(Ok(response)) => {
            body(&response).ok_or_else(|| "the admin port did not return a metrics page".to_owned())
        }
        Ok(Err(error)) => Err(format!("failed to read from admin port {address}: {error}")),
        Err(_) => Err(format!("admin port {address} did not respond within {SCRAPE_TIMEOUT:?}")),
    }
}

/// Sends the request and reads the response, up to one byte over the size limit so that the caller
/// can detect an oversized page.
async fn read(network: &dyn Network, address: &str) -> std::io::Result<Vec<u8>> {
    let mut connection = network.dial(address).await?;
    connection.write_all(SCRAPE_REQUEST).await?;
    // The connection buffers small writes until it is flushed.
    connection.flush().await?;
    let mut response = Vec::new();
    connection.take(PAGE_BYTES_MAX + 1).read_to_end(&mut response).await?;
    Ok(response)
}

/// Returns the body of an HTTP response if its status is 200.
fn body(response: &[u8]) -> Option<Vec<u8>> {
    const END: &[u8] = b"\r\n\r\n";
    let status = response.split(|byte| *byte == b' ').nth(1)?;
    let at = response.windows(END.len()).position(|window| window == END)?;
    (status == b"200").then(|| response[at + END.len()..].to_vec())
}

#[cfg(test)]
mod tests {
    use platform::memory;

    use super::*;

    #[test]
    fn body_is_returned_only_for_a_complete_200_response() {
        let page = body(b"HTTP/1.0 200 OK\r\na: b\r\n\r\nup 1\n").unwrap();
        assert_eq!(page, b"up 1\n");
        assert_eq!(body(b"HTTP/1.0 404 Not Found\r\n\r\nno"), None);
        assert_eq!(body(b"HTTP/1.0 200 OK\r\n"), None);
        assert_eq!(body(b""), None);
    }

    #[tokio::test(start_paused = true)]
    async fn unresponsive_or_closed_port_returns_an_error() {
        let env = memory::env(1);
        let listener = env.network.listen("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let silent = metrics(&*env.network, &address).await.unwrap_err();
        assert!(silent.contains("did not respond within 2s"), "{silent}");
        let closed = metrics(&*env.network, "127.0.0.1:1").await.unwrap_err();
        assert!(closed.contains("failed to read"), "{closed}");
    }

    #[tokio::test(start_paused = true)]
    async fn metrics_page_is_requested_and_read_in_full() {
        let env = memory::env(1);
        let mut listener = env.network.listen("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let serving = async {
            let (mut connection, _) = listener.accept().await.unwrap();
            let mut request = vec![0; SCRAPE_REQUEST.len()];
            connection.read_exact(&mut request).await.unwrap();
            assert_eq!(request, SCRAPE_REQUEST);
            let response = b"HTTP/1.0 200 OK\r\n\r\nup 1\n";
            connection.write_all(response).await.unwrap();
            connection.shutdown().await.unwrap();
        };
        let (page, ()) = tokio::join!(metrics(&*env.network, &address), serving);
        assert_eq!(page.unwrap(), b"up 1\n");
    }

    #[tokio::test(start_paused = true)]
    async fn oversized_page_is_rejected() {
        let env = memory::env(1);
        let mut listener = env.network.listen("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let head = b"HTTP/1.0 200 OK\r\n\r\n";
        for (more, is_page) in [(0, true), (1, false)] {
            let rows = usize::try_from(PAGE_BYTES_MAX).unwrap() - head.len() + more;
            let serving = async {
                let (mut connection, _) = listener.accept().await.unwrap();
                connection.write_all(head).await.unwrap();
                // The client closes the connection once it reaches the size limit.
                let _ = connection.write_all(&vec![b'x'; rows]).await;
                let _ = connection.shutdown().await;
            };
            let (page, ()) = tokio::join!(metrics(&*env.network, &address), serving);
            assert_eq!(page.is_ok(), is_page, "{rows} bytes");
        }
    }
}
