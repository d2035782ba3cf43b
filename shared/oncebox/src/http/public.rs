//! The transport for URLs that come from data, which connects only to public addresses.
//!
//! A customer who chooses a URL could otherwise reach the function's network, and Lambda's own API on the loopback. That is known as
//! server-side request forgery (SSRF). Two checks cover the two ways in which a connection gets its address:
//!
//! * [`Restricted`] checks an address in the URL, which reaches no resolver. Parsing the URL has already turned a spelling such as
//!   `0x7f.1` into the address that the connection would use.
//! * [`PublicResolver`] filters the addresses of a name. It is the connection's own lookup, so a name cannot change after the check.
//!
//! [`HttpTransport`] uses no proxy and follows no redirect, so there is no third way.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use futures::future::BoxFuture;
use reqwest::Url;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};

use super::transport::{HttpTransport, Transport, TransportError};
use crate::call::Response;
use crate::config::Reader;

/// Why a request was not sent. It names no URL, which can have a secret.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("the URL must use https; on a laptop, {0}_ALLOW_HTTP=on allows http")]
    Scheme(Arc<str>),
    #[error("the host has no public address; if you trust every URL, {0}_ALLOW_PRIVATE=on allows that")]
    Address(Arc<str>),
}

/// Which URLs a transport may call.
#[derive(Debug, Clone)]
pub(crate) struct Restrictions {
    /// The beginning of the settings' names.
    name: Arc<str>,
    allows_http: bool,
    allows_private: bool,
}

impl Restrictions {
    pub(crate) fn read(reader: &mut Reader, name: &str) -> Self {
        Self {
            name: name.into(),
            allows_http: reader.switch(&format!("{name}_ALLOW_HTTP"), false),
            allows_private: reader.switch(&format!("{name}_ALLOW_PRIVATE"), false),
        }
    }

    /// Returns a transport that opens real connections.
    pub(crate) fn connect(self) -> Result<Arc<dyn Transport>, reqwest::Error> {
        self.connect_with(SystemResolver)
    }

    fn connect_with(self, resolver: impl Resolve + 'static) -> Result<Arc<dyn Transport>, reqwest::Error> {
        let client = if self.allows_private {
            reqwest::Client::builder().dns_resolver(resolver)
        } else {
            reqwest::Client::builder().dns_resolver(PublicResolver { name: Arc::clone(&self.name), resolver })
        };
        Ok(self.around(Arc::new(HttpTransport::build(client)?)))
    }

    /// Refuses what the URL alone shows, and passes the other requests to `transport`.
    pub(crate) fn around(self, transport: Arc<dyn Transport>) -> Arc<dyn Transport> {
        Arc::new(Restricted { restrictions: self, transport })
    }

    fn check(&self, url: &Url) -> Result<(), Refusal> {
        if !(url.scheme() == "https" || url.scheme() == "http" && self.allows_http) {
            return Err(Refusal::Scheme(Arc::clone(&self.name)));
        }
        let host = url.host_str().unwrap_or_default();
        let is_private = match host.trim_matches(['[', ']']).parse() {
            Ok(address) => !is_public(address),
            // These names always mean the loopback, and a fake has no resolver that would tell.
            Err(_) => host.trim_end_matches('.').rsplit('.').next() == Some("localhost"),
        };
        if is_private && !self.allows_private { Err(Refusal::Address(Arc::clone(&self.name))) } else { Ok(()) }
    }
}

/// Returns whether this is a unicast address for which IANA lists no special purpose.
fn is_public(address: IpAddr) -> bool {
    let is_unicast = match address {
        IpAddr::V4(address) => !address.is_multicast(),
        // Only 2000::/3 is in use. The rest has retired ranges that IANA's list lacks, such as ::127.0.0.1 and fec0::1.
        IpAddr::V6(address) => matches!(address.segments(), [0x2000..0x4000, ..]),
    };
    is_unicast && !iprfc::RFC6890.contains(&address)
}

#[derive(Debug)]
struct Restricted {
    restrictions: Restrictions,
    transport: Arc<dyn Transport>,
}

impl Transport for Restricted {
    fn send(&self, request: reqwest::Request, max_body: usize) -> BoxFuture<'_, Result<Response, TransportError>> {
        match self.restrictions.check(request.url()) {
            Ok(()) => self.transport.send(request, max_body),
            Err(refusal) => Box::pin(async { Err(TransportError::NotSent(refusal.into())) }),
        }
    }
}

struct PublicResolver<R> {
    name: Arc<str>,
    resolver: R,
}

impl<R: Resolve> Resolve for PublicResolver<R> {
    fn resolve(&self, host: Name) -> Resolving {
        let (lookup, name) = (self.resolver.resolve(host), Arc::clone(&self.name));
        Box::pin(async move {
            let public: Vec<SocketAddr> = lookup.await?.filter(|address| is_public(address.ip())).collect();
            if public.is_empty() {
                return Err(Refusal::Address(name).into());
            }
            Ok(Box::new(public.into_iter()) as Addrs)
        })
    }
}

/// The operating system's lookup. reqwest does not export its own.
struct SystemResolver;

impl Resolve for SystemResolver {
    fn resolve(&self, host: Name) -> Resolving {
        // reqwest replaces port 0 with that of the URL.
        Box::pin(async move { Ok(Box::new(tokio::net::lookup_host((host.as_str().to_owned(), 0)).await?) as Addrs) })
    }
}

/// Even with a broken check, these tests can reach only their own server. Every other address goes to a fake, or to a resolver alone.
#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use reqwest::{Method, Request};

    use super::*;
    use crate::telemetry::redacted_message;

    /// Spellings of the address on which the test's server listens.
    const OWN_SERVER: &str = "127.0.0.1 127.0.0.1. 127.1 127.0.1 2130706433 0x7f000001 0X7F.0.0.1 0177.0.0.1 017700000001 \
        %31%32%37.0.0.1 １２７。０。０。１ shop.example@127.0.0.1 [::ffff:127.0.0.1] [::FFFF:7f00:1] [0:0:0:0:0:ffff:7f00:0001]";
    const NOT_PUBLIC: &str = "0.0.0.0 0.1.2.3 127.255.255.254 10.0.0.1 172.16.0.0 172.31.255.255 192.168.1.1 100.64.0.1 \
        169.254.0.1 169.254.255.254 192.0.0.1 192.0.2.1 198.18.0.1 224.0.0.1 240.0.0.1 255.255.255.255 :: ::1 fc00::1 fd00::1 \
        fe80::1 fec0::1 ff02::1 ::ffff:10.0.0.1 ::ffff:169.254.0.1 ::ffff:11.0.0.1 ::127.0.0.1 ::ffff:0:10.0.0.1 \
        64:ff9b::10.0.0.1 64:ff9b:1::1 2002:a00:1:: 2001::1 2001:db8::1 3fff::1";
    const PUBLIC: &str = "9.255.255.255 11.0.0.0 100.128.0.0 172.15.255.255 172.32.0.0 223.255.255.255 2600::1 2a00::1";

    fn restrictions(switches: &'static [&str]) -> Restrictions {
        Restrictions::read(&mut Reader::new(|name| switches.contains(&name).then(|| "on".to_owned())), "HOOK")
    }

    fn addresses(list: &str) -> Vec<IpAddr> {
        list.split_whitespace().map(|address| address.parse().unwrap()).collect()
    }

    /// Returns the status, or why the request was not sent.
    async fn post(transport: &Arc<dyn Transport>, url: &str) -> Result<u16, String> {
        let result = transport.send(Request::new(Method::POST, url.parse().unwrap()), 0).await;
        result.map(|response| response.status()).map_err(|error| {
            assert!(matches!(error, TransportError::NotSent(_)), "{url}: {error:?}");
            redacted_message(&error)
        })
    }

    #[derive(Debug)]
    struct Fake;

    impl Transport for Fake {
        fn send(&self, _: Request, _: usize) -> BoxFuture<'_, Result<Response, TransportError>> {
            Box::pin(async { Ok(Response::new(200, "")) })
        }
    }

    /// Gives every name these addresses.
    struct Fixed(Vec<IpAddr>);

    impl Resolve for Fixed {
        fn resolve(&self, _: Name) -> Resolving {
            let addresses = self.0.clone().into_iter().map(|address| SocketAddr::new(address, 0));
            Box::pin(async { Ok(Box::new(addresses) as Addrs) })
        }
    }

    /// Starts a server that redirects to itself, and returns its port and the number of its connections.
    fn server() -> (u16, Arc<AtomicUsize>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (port, connections) = (listener.local_addr().unwrap().port(), Arc::new(AtomicUsize::new(0)));
        let count = Arc::clone(&connections);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                count.fetch_add(1, Ordering::SeqCst);
                BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
                _ = stream.write_all(b"HTTP/1.1 307 Moved\r\nlocation: /next\r\ncontent-length: 0\r\n\r\n");
            }
        });
        (port, connections)
    }

    #[tokio::test]
    async fn no_spelling_and_no_name_reaches_a_server_on_the_loopback() {
        let (port, connections) = server();
        let connect = |switches| restrictions(switches).connect_with(Fixed(addresses("127.0.0.1"))).unwrap();
        let transport = connect(&["HOOK_ALLOW_HTTP"]);
        for host in OWN_SERVER.split_whitespace().chain(["localhost", "shop.example"]) {
            let error = post(&transport, &format!("http://{host}:{port}/s3cret")).await.unwrap_err();
            assert!(error.contains("HOOK_ALLOW_PRIVATE"), "{host}: {error}");
            assert!(!["s3cret", "shop", "127"].iter().any(|part| error.contains(part)), "{error}");
        }
        assert_eq!(connections.load(Ordering::SeqCst), 0);

        let transport = connect(&["HOOK_ALLOW_HTTP", "HOOK_ALLOW_PRIVATE"]);
        for host in ["0x7f000001", "shop.example"] {
            assert_eq!(post(&transport, &format!("http://{host}:{port}/")).await, Ok(307), "{host}");
        }
        assert_eq!(connections.load(Ordering::SeqCst), 2);
    }

    #[tokio::test]
    async fn only_a_public_address_in_a_url_is_passed_on() {
        let transport = restrictions(&[]).around(Arc::new(Fake));
        for (list, is_sent) in [(NOT_PUBLIC, false), (PUBLIC, true)] {
            for address in addresses(list) {
                let url = format!("https://{}/", SocketAddr::new(address, 8443));
                assert_eq!(post(&transport, &url).await.is_ok(), is_sent, "{url}");
            }
        }
        for host in ["0", "10.1", "0xa9fe0001", "0300.0250.1.1", "LOCALHOST", "localhost.", "shop.localhost"] {
            assert!(post(&transport, &format!("https://{host}/")).await.is_err(), "{host}");
        }
        assert_eq!(post(&transport, "https://localhost.example/").await, Ok(200));
    }

    #[tokio::test]
    async fn a_connection_gets_only_the_public_addresses_of_a_name() {
        async fn resolve(resolver: impl Resolve, host: &str) -> Result<Vec<IpAddr>, String> {
            let found = PublicResolver { name: "HOOK".into(), resolver }.resolve(host.parse().unwrap()).await;
            found.map(|found| found.map(|address| address.ip()).collect()).map_err(|error| error.to_string())
        }
        let mixed = Fixed([addresses(NOT_PUBLIC), addresses(PUBLIC)].concat());
        assert_eq!(resolve(mixed, "shop.example").await, Ok(addresses(PUBLIC)));
        assert!(resolve(Fixed(addresses(NOT_PUBLIC)), "shop.example").await.unwrap_err().contains("no public address"));
        // The system answers this without a name server.
        assert!(resolve(SystemResolver, "127.0.0.1").await.unwrap_err().contains("no public address"));
    }

    #[tokio::test]
    async fn each_setting_lifts_only_its_own_restriction() {
        let urls = ["https://shop.example/", "http://shop.example/", "https://10.0.0.1/", "ftp://shop.example/"];
        for (switches, expected) in [
            (&["OTHER_ALLOW_HTTP", "OTHER_ALLOW_PRIVATE"][..], [true, false, false, false]),
            (&["HOOK_ALLOW_HTTP"], [true, true, false, false]),
            (&["HOOK_ALLOW_PRIVATE"], [true, false, true, false]),
        ] {
            let transport = restrictions(switches).around(Arc::new(Fake));
            for (url, is_sent) in urls.into_iter().zip(expected) {
                assert_eq!(post(&transport, url).await.is_ok(), is_sent, "{url} with {switches:?}");
            }
        }
    }
}
