//! The little of HTTP/1.1 that the provider needs, because a server library would not close a connection without a
//! response.

use std::io;
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use super::{Behaviour, FakeProvider, ProviderSettings, ReceivedRequest};
use crate::Server;

const MAX_REQUEST: usize = 1024 * 1024;
/// How long a connection can stay open.
const TIMEOUT: Duration = Duration::from_secs(600);

/// A [`FakeProvider`] over HTTP, which stops when the value is dropped.
///
/// `POST /behave` takes [`ProviderSettings`], `GET /ledger` returns the [`Ledger`](super::Ledger), and `POST /reset`
/// forgets everything. Every other path is a request to the provider.
#[derive(Debug)]
pub struct ProviderServer {
    /// The provider.
    pub provider: FakeProvider,
    server: Server,
}

impl ProviderServer {
    /// Starts a server with a new provider.
    ///
    /// # Errors
    /// Returns an error if there is no free port.
    pub fn start() -> io::Result<Self> {
        let provider = FakeProvider::default();
        let served = provider.clone();
        Ok(Self { provider, server: Server::start(|listener| serve(listener, served))? })
    }

    /// Returns the URL without a slash at the end.
    #[must_use]
    pub fn url(&self) -> String {
        self.server.url()
    }

    /// Returns the port.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.server.address.port()
    }
}

async fn serve(listener: TcpListener, provider: FakeProvider) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => drop(tokio::spawn(respond(stream, provider.clone()))),
            // There can be too many open files for a moment.
            Err(_) => sleep(Duration::from_millis(20)).await,
        }
    }
}

/// Processes the only request of a connection.
async fn respond(mut stream: TcpStream, provider: FakeProvider) -> io::Result<()> {
    let Some((method, request)) = timeout(TIMEOUT, read(&mut stream)).await?? else { return Ok(()) };
    if let Some((status, body)) = control(&method, &request, &provider) {
        return write(&mut stream, status, "", &body).await;
    }
    let reply = provider.receive(request);
    match reply.behaviour {
        Behaviour::Cut { .. } => return Ok(()),
        Behaviour::Hang { .. } => {
            // Until the client closes the connection.
            let _ = timeout(TIMEOUT, stream.read(&mut [0; 16])).await;
            return Ok(());
        }
        Behaviour::Late { ms } => sleep(Duration::from_millis(ms)).await,
        _ => {}
    }
    let retry_after = reply.retry_after().map(|seconds| format!("retry-after: {seconds}\r\n"));
    write(&mut stream, reply.status, &retry_after.unwrap_or_default(), &reply.body).await
}

/// Returns the response to a request that controls the provider.
fn control(method: &str, request: &ReceivedRequest, provider: &FakeProvider) -> Option<(u16, String)> {
    match (method, request.path.as_str()) {
        ("POST", "/behave") => match serde_json::from_str::<ProviderSettings>(&request.raw) {
            Ok(settings) => provider.set(settings),
            Err(error) => return Some((400, Value::from(error.to_string()).to_string())),
        },
        ("GET", "/ledger") => return serde_json::to_string(&provider.ledger()).ok().map(|ledger| (200, ledger)),
        ("POST", "/reset") => provider.reset(),
        _ => return None,
    }
    Some((200, "{}".to_owned()))
}

/// Reads a request and its method, or returns `None` if the request is invalid or too large.
async fn read(stream: &mut TcpStream) -> io::Result<Option<(String, ReceivedRequest)>> {
    let mut bytes = Vec::new();
    let head_end = loop {
        if let Some(end) = bytes.windows(4).position(|four| four == b"\r\n\r\n") {
            break end;
        }
        if bytes.len() > MAX_REQUEST || stream.read_buf(&mut bytes).await? == 0 {
            return Ok(None);
        }
    };
    let mut body = bytes.split_off(head_end + 4);
    let head = String::from_utf8_lossy(&bytes);
    let mut lines = head.lines();
    let mut first = lines.next().unwrap_or_default().split(' ').map(str::to_owned);
    let method = first.next().unwrap_or_default();
    let mut request = ReceivedRequest { path: first.next().unwrap_or_default(), ..ReceivedRequest::default() };
    let mut length = 0;
    for (name, value) in lines.filter_map(|line| line.split_once(':')) {
        match name.to_ascii_lowercase().as_str() {
            "idempotency-key" => request.key = Some(value.trim().to_owned()),
            "authorization" => request.authorized = true,
            "content-length" => length = value.trim().parse().unwrap_or(usize::MAX),
            _ => {}
        }
    }
    if length > MAX_REQUEST {
        return Ok(None);
    }
    while body.len() < length {
        if stream.read_buf(&mut body).await? == 0 {
            return Ok(None);
        }
    }
    request.raw = String::from_utf8_lossy(&body).into_owned();
    Ok(Some((method, request)))
}

async fn write(stream: &mut TcpStream, status: u16, headers: &str, body: &str) -> io::Result<()> {
    let length = body.len();
    let response = format!(
        "HTTP/1.1 {status} X\r\ncontent-type: application/json\r\ncontent-length: {length}\r\nconnection: close\r\n{headers}\r\n{body}"
    );
    stream.write_all(response.as_bytes()).await?;
    stream.flush().await
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;
    use crate::{Ledger, Work};

    /// The demo controls the provider like this.
    #[tokio::test]
    async fn the_provider_is_controlled_over_http() {
        let server = ProviderServer::start().unwrap();
        let client = reqwest::Client::builder().no_proxy().build().unwrap();
        let post = |path: &str, body: &'static str| {
            client.post(format!("{}{path}", server.url())).header("idempotency-key", "k").body(body).send()
        };
        let settings = r#"{"next":[{"do":"refuse","status":429,"retry_after":7},{"do":"ok"}]}"#;
        assert_eq!(post("/behave", settings).await.unwrap().status(), 200);
        assert_eq!(post("/behave", r#"{"nxt":[]}"#).await.unwrap().status(), 400);
        let refused = post("/captures", "a").await.unwrap();
        assert_eq!((refused.status().as_u16(), refused.headers()["retry-after"].to_str().unwrap()), (429, "7"));
        let first = post("/captures", "a").await.unwrap().text().await.unwrap();
        assert_eq!(post("/captures", "a").await.unwrap().text().await.unwrap(), first);
        assert_eq!(post("/captures", "b").await.unwrap().status(), 422);
        let ledger = client.get(format!("{}/ledger", server.url())).send().await.unwrap();
        assert_eq!(ledger.json::<Ledger>().await.unwrap(), server.provider.ledger());
        let work: Vec<Work> = server.provider.ledger().requests.iter().map(|request| request.work).collect();
        assert_eq!(work, [Work::None, Work::Done, Work::Repeated, Work::Mismatch]);
        post("/behave", r#"{"honour_keys":false}"#).await.unwrap();
        post("/captures", "a").await.unwrap();
        assert_eq!(server.provider.ledger().done, 2);
        post("/reset", "").await.unwrap();
        assert_eq!(server.provider.ledger(), Ledger::default());
    }

    #[test]
    fn a_high_amount_is_declined_each_time() {
        let provider = FakeProvider::default();
        provider.set(ProviderSettings { decline_from_cents: Some(100), ..ProviderSettings::default() });
        provider.behave([Behaviour::FailAfter { status: 500 }]);
        let send = |key: &str, raw: &str| {
            let request =
                ReceivedRequest { key: Some(key.to_owned()), raw: raw.to_owned(), ..ReceivedRequest::default() };
            (provider.receive(request).status, provider.ledger().requests.last().unwrap().work)
        };
        assert_eq!(send("high", r#"{"amount_cents":100}"#), (500, Work::Declined));
        assert_eq!(send("high", r#"{"amount_cents":100}"#), (402, Work::Repeated));
        assert_eq!(send("low", r#"{"amount_cents":99}"#), (200, Work::Done));
    }
}
