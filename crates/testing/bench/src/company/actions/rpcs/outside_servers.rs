//! Fakes of the servers that some RPCs call: a model endpoint, a shop's API, an MCP server and an Asterisk.
//!
//! They answer at once and keep no state, so a count has only the cluster's own round trips. The Asterisk
//! accepts every offer, but never has a channel, so a call lasts only until its legs time out.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use console_page::script::{Variables, variables};
use platform::{BoxConn, Env, Network};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::time::sleep;

/// How far the simulated time may jump while a request is in a real socket.
const TICK: Duration = Duration::from_millis(1);
/// A WAV file with two silent samples, in mono at 8 kHz.
const SILENCE: &[u8] =
    b"RIFF\x28\0\0\0WAVEfmt \x10\0\0\0\x01\0\x01\0\x40\x1f\0\0\x80\x3e\0\0\x02\0\x10\0data\x04\0\0\0\0\0\0\0";

/// Starts the servers, and returns the variables that have their addresses.
pub async fn start(env: &Env) -> io::Result<Variables> {
    // A node's HTTP client opens real sockets, but it sends SIP over the simulated network.
    let http = listen(env, &platform::real::Tcp).await?;
    let sip = listen(env, &*env.network).await?;

    let ticking = async {
        loop {
            sleep(TICK).await;
        }
    };
    env.edge.spawn("ticks", ticking).detach();

    Ok(variables(json!({
        "model_url": format!("http://{http}/model"),
        "shop_url": format!("http://{http}/shop"),
        "mail_token_url": format!("http://{http}/token"),
        "mcp_url": format!("http://{http}/mcp"),
        "ari_url": format!("http://{http}"),
        "sip_address": sip.to_string(),
    })))
}

async fn listen(env: &Env, network: &dyn Network) -> io::Result<SocketAddr> {
    let mut listener = network.listen(([127, 0, 0, 1], 0).into()).await?;
    let address = listener.local_addr()?;

    let executor = env.edge.clone();
    let accepting = async move {
        while let Ok((connection, _)) = listener.accept().await {
            // A failure shows in the RPC that has made the request.
            executor.spawn("outside request", async { drop(serve(connection).await) }).detach();
        }
    };
    env.edge.spawn("outside server", accepting).detach();
    Ok(address)
}

/// Answers one request in HTTP or SIP, which have the same framing.
async fn serve(connection: BoxConn) -> io::Result<()> {
    let mut connection = BufReader::new(connection);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if connection.read_line(&mut head).await? == 0 {
            return Ok(());
        }
    }

    let headers = head.to_ascii_lowercase();
    let length = headers.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.and_then(|length| length.parse().ok()).unwrap_or(0)];
    connection.read_exact(&mut body).await?;

    connection.write_all(&response(&head, &body)).await?;
    connection.flush().await?;

    // The client closes the connection, so that it can send an `ACK` or wait for Asterisk's events.
    tokio::io::copy(&mut connection, &mut tokio::io::sink()).await.map(drop)
}

fn response(head: &str, body: &[u8]) -> Vec<u8> {
    if head.starts_with("INVITE ") {
        return b"SIP/2.0 200 OK\r\nContent-Length: 5\r\n\r\nv=0\r\n".to_vec();
    }

    let ok = |value: Value| http("200 OK", value.to_string().as_bytes());
    match head.split([' ', '?']).nth(1).unwrap_or_default() {
        "/model/chat/completions" => ok(json!({"choices": [{"message": {"content": "Hello"}}]})),
        "/model/audio/speech" => http("200 OK", SILENCE),
        "/shop" => ok(json!({"status": "on its way"})),
        "/token" => {
            let claims = data_encoding::BASE64URL_NOPAD.encode(br#"{"email": "sales@x.test"}"#);
            let id_token = format!("e30.{claims}.");
            ok(json!({"access_token": "a", "refresh_token": "r", "id_token": id_token}))
        }
        "/mcp" => {
            let request = serde_json::from_slice(body).unwrap_or_default();
            mcp_response(&request).map_or_else(|| http("202 Accepted", b""), ok)
        }
        "/ari/asterisk/info" => ok(json!({"status": {"startup_time": "2027-01-01T00:00:00Z"}})),
        "/ari/channels" | "/ari/bridges" => ok(json!([])),
        "/ari/events" => {
            b"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n"
                .to_vec()
        }
        _ => http("404 Not Found", b""),
    }
}

/// Returns `None` for a notification.
fn mcp_response(request: &Value) -> Option<Value> {
    let mut response = json!({"jsonrpc": "2.0", "id": request.get("id")?});
    match request["method"].as_str()? {
        "initialize" => {
            response["result"] = json!({
                "protocolVersion": "2025-11-25",
                "capabilities": {"tools": {}},
                "serverInfo": {"name": "shop", "version": "1"},
            });
        }
        "tools/list" => {
            let tool = json!({"name": "find", "inputSchema": {"type": "object"}});
            response["result"] = json!({"tools": [tool]});
        }
        _ => response["error"] = json!({"code": -32601, "message": "unknown method"}),
    }
    Some(response)
}

fn http(status: &str, body: &[u8]) -> Vec<u8> {
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n",
        body.len()
    );
    [head.as_bytes(), body].concat()
}
