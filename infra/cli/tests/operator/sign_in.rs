//! The ways to sign in that the manual names, and credentials that expire during a command.

use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Bytes;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::aws::serve;
use crate::support::fake::FakeAws;
use crate::support::shop::{Loss, Shop};
use crate::support::tool::Run;

const PAST: &str = "2020-01-01T00:00:00Z";
const FUTURE: &str = "2999-01-01T00:00:00Z";
const REMEDY: &str = "sign in again";
const REPLAY: &[&str] = &["replay", "--consumer", "c1", "--yes"];
const RESTORE: &[&str] = &["replay", "--restore", "--accept-losses", "--yes"];
const CONFIG: &str = "\
[profile login]
login_session = arn:aws:iam::1:user/operator
[profile role]
role_arn = arn:aws:iam::1:role/operator
source_profile = login
[profile sso]
sso_session = work
sso_account_id = 1
sso_role_name = operator
[sso-session work]
sso_start_url = http://127.0.0.1/start
sso_region = us-east-1
[profile program]
credential_process = /bin/sh $HOME/program
";
/// The names are the SHA-256 of `login_session`, and the SHA-1 of `sso_session`.
const LOGIN_CACHE: &str = ".aws/login/cache/2f33ddbcf2dcd274a27c1b694a2bc146afa4e54a13c4122b1402ff818284691a.json";
const SSO_CACHE: &str = ".aws/sso/cache/e274eeff768c6396088ec6eb091f4bf4d47ab1e0.json";
/// The key of the curve P-256 whose secret is the number 1.
const DPOP_KEY: [&str; 3] = [
    "MHcCAQEEIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAABoAoGCCqGSM49",
    "AwEHoUQDQgAEaxfR8uEsQkf4vOblY6RA8ncDfYEt6zOg9KE5RdiYwpZP40Li/hp/",
    "m47n60p8D54WK84zV2sxXs7LtkBoN79R9Q==",
];

/// A home folder with profiles, and the services that hand out keys, in front of a scripted system.
struct Account {
    home: TempDir,
    endpoint: String,
    door: Arc<Door>,
    aws: FakeAws,
}

/// Notes the key of each request, and passes the request on while the key is valid.
struct Door {
    system: String,
    client: reqwest::Client,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    keys: Vec<String>,
    /// The key with which the role was assumed.
    role_key: Option<String>,
    /// How many requests succeed before the key expires.
    valid_requests: Option<usize>,
    /// Whether the services that renew keys refuse to.
    has_ended: bool,
    /// An operation, and a file that is deleted when it is first requested.
    deletion: Option<(&'static str, PathBuf)>,
}

impl Account {
    async fn new(shop: &Arc<Shop>) -> Self {
        let aws = shop.serve().await;
        let command = aws.command(&[]);
        let (_, system) = command.get_envs().find(|(name, _)| *name == "AWS_ENDPOINT_URL").unwrap();
        let system = system.unwrap().to_str().unwrap().to_owned();
        let client = reqwest::Client::builder().no_proxy().build().unwrap();
        let door = Arc::new(Door { system, client, state: Mutex::default() });
        let served = Arc::clone(&door);
        let handler = move |method, uri, headers, body| Arc::clone(&served).answer(method, uri, headers, body);
        let endpoint = serve(Router::new().fallback(handler)).await;
        let account = Self { home: tempfile::tempdir().unwrap(), endpoint, door, aws };
        account.write(".aws/config", CONFIG);
        account
    }

    fn write(&self, name: &str, text: impl ToString) {
        let file = self.home.path().join(name);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, text.to_string()).unwrap();
    }

    /// Writes what `aws login` and `aws sso login` leave.
    fn log_in(&self, expires_at: &str) {
        let keys = json!({
            "accessKeyId": "CACHED", "secretAccessKey": "SECRET", "sessionToken": "SECRET", "accountId": "1",
            "expiresAt": expires_at,
        });
        let label = "EC PRIVATE KEY";
        let key = format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", DPOP_KEY.join("\n"));
        self.write(
            LOGIN_CACHE,
            json!({"accessToken": keys, "refreshToken": "SECRET", "clientId": "c", "dpopKey": key}),
        );
        let token = json!({
            "accessToken": "CACHED", "expiresAt": expires_at, "refreshToken": "SECRET", "clientId": "c",
            "clientSecret": "SECRET", "registrationExpiresAt": FUTURE, "region": "us-east-1",
        });
        self.write(SSO_CACHE, token);
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.door.state.lock().unwrap()
    }

    fn command(&self, profile: &str, arguments: &[&str]) -> Command {
        let mut command = self.aws.command(arguments);
        command.env_remove("AWS_ACCESS_KEY_ID").env_remove("AWS_SECRET_ACCESS_KEY");
        command.env("HOME", self.home.path()).env("AWS_PROFILE", profile);
        // With the proxy, no request can leave this machine.
        command.env("AWS_ENDPOINT_URL", &self.endpoint).env("HTTPS_PROXY", &self.endpoint);
        command
    }

    /// Runs `reconcile`, which must succeed, and returns the keys that it has used, in their order.
    fn keys_of(&self, profile: &str) -> Vec<String> {
        let output = self.command(profile, &["reconcile"]).output().unwrap();
        assert!(output.status.success(), "{profile}: {}", printed(&output));
        let mut keys = std::mem::take(&mut self.state().keys);
        keys.dedup();
        keys
    }
}

impl Door {
    async fn answer(self: Arc<Self>, method: Method, uri: Uri, headers: HeaderMap, body: Bytes) -> Response {
        if let Some(response) = self.own_answer(uri.path(), &headers, &body) {
            return response;
        }
        let request = self.client.request(method, format!("{}{uri}", self.system));
        let response = request.headers(headers).body(body).send().await.unwrap();
        (response.status(), response.headers().clone(), response.bytes().await.unwrap()).into_response()
    }

    fn own_answer(&self, path: &str, headers: &HeaderMap, body: &[u8]) -> Option<Response> {
        let mut state = self.state.lock().unwrap();
        let header = |name| headers.get(name).map_or("", |value| value.to_str().unwrap());
        let keys = |id| json!({"accessKeyId": id, "secretAccessKey": "SECRET", "sessionToken": "SECRET"});
        let ok = |json: Value| Some(json.to_string().into_response());
        match path {
            "/v1/token" | "/token" | "/federation/credentials" if state.has_ended => {
                let error = json!({"error": "TOKEN_EXPIRED", "message": "The refresh token has expired."});
                let kind = [("x-amzn-errortype", "AccessDeniedException")];
                return Some((StatusCode::UNAUTHORIZED, kind, error.to_string()).into_response());
            }
            "/v1/token" if !header("dpop").is_empty() => {
                return ok(
                    json!({"accessToken": keys("RENEWED"), "tokenType": "aws_sigv4", "expiresIn": 900, "refreshToken": "r"}),
                );
            }
            "/token" => return ok(json!({"accessToken": "RENEWED", "expiresIn": 3600, "refreshToken": "r"})),
            "/federation/credentials" => {
                let mut keys = keys(header("x-amz-sso_bearer_token"));
                keys["expiration"] = json!(FUTURE.parse::<jiff::Timestamp>().unwrap().as_millisecond());
                return ok(json!({"roleCredentials": keys}));
            }
            _ => {}
        }

        let key = header("authorization").split(['=', '/']).nth(1).unwrap_or("unsigned").to_owned();
        if body.starts_with(b"Action=AssumeRole") {
            state.role_key = Some(key);
            let keys =
                "<AccessKeyId>ROLE</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>";
            let keys = format!("<Credentials>{keys}<Expiration>{FUTURE}</Expiration></Credentials>");
            let xml = format!("<AssumeRoleResponse><AssumeRoleResult>{keys}</AssumeRoleResult></AssumeRoleResponse>");
            return Some(xml.into_response());
        }
        if let Some((_, file)) = state.deletion.take_if(|(operation, _)| header("x-amz-target").ends_with(*operation)) {
            std::fs::remove_file(file).unwrap();
        }
        state.keys.push(key);
        state.valid_requests.is_some_and(|valid| state.keys.len() > valid).then(|| expired(headers, body))
    }
}

/// Returns the error for an expired key in the protocol of the request.
fn expired(headers: &HeaderMap, body: &[u8]) -> Response {
    let message = "The security token included in the request is expired";
    if headers.contains_key("smithy-protocol") {
        let cbor = b"\xa2f__typeuExpiredTokenExceptiongmessagegexpired".to_vec();
        (StatusCode::FORBIDDEN, [("smithy-protocol", "rpc-v2-cbor")], cbor).into_response()
    } else if body.starts_with(b"Action=") {
        let error = format!("<Error><Code>ExpiredToken</Code><Message>{message}</Message></Error>");
        (StatusCode::FORBIDDEN, format!("<ErrorResponse>{error}</ErrorResponse>")).into_response()
    } else if headers.contains_key("x-amz-target") {
        let error = json!({"__type": "com.amazon.coral.service#ExpiredTokenException", "message": message});
        (StatusCode::BAD_REQUEST, error.to_string()).into_response()
    } else {
        let kind = [("x-amzn-errortype", "ExpiredTokenException")];
        (StatusCode::FORBIDDEN, kind, json!({"message": message}).to_string()).into_response()
    }
}

fn printed(output: &Output) -> String {
    String::from_utf8_lossy(&[&*output.stdout, &output.stderr].concat()).into_owned()
}

/// Returns a shell command that prints keys as `aws configure export-credentials --format process` does.
fn print_keys(id: &str, expiration: &str) -> String {
    let keys = json!({
        "Version": 1, "AccessKeyId": id, "SecretAccessKey": "SECRET", "SessionToken": "SECRET", "Expiration": expiration,
    });
    format!("echo '{keys}'")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_signs_with_its_cached_keys_and_is_renewed_when_they_have_expired() {
    let account = Account::new(&Shop::new(3)).await;
    for (expires_at, key) in [(FUTURE, "CACHED"), (PAST, "RENEWED")] {
        for profile in ["login", "sso"] {
            account.log_in(expires_at);
            assert_eq!(account.keys_of(profile), [key], "{profile}");
        }
        account.log_in(expires_at);
        assert_eq!(account.keys_of("role"), ["ROLE"]);
        assert_eq!(account.state().role_key.as_deref(), Some(key));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_that_is_missing_or_cannot_be_renewed_names_the_remedy() {
    let account = Account::new(&Shop::new(3)).await;
    account.state().has_ended = true;
    account.write("program", "echo 'The session has expired.' >&2; exit 1");
    for _ in ["missing", "expired"] {
        for profile in ["login", "role", "sso", "program", "mistyped"] {
            let output = account.command(profile, &["status"]).output().unwrap();
            let told = printed(&output);
            assert!(told.contains("`aws login --region us-east-1`") && !told.contains("SECRET"), "{profile}: {told}");
            assert_eq!((output.status.code(), told.lines().count()), (Some(3), 1), "{profile}: {told}");
        }
        account.log_in(PAST);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_keys_of_a_program_are_renewed_during_a_command() {
    let account = Account::new(&Shop::new(3)).await;
    let (first, second) = (print_keys("FIRST", PAST), print_keys("SECOND", FUTURE));
    account.write("program", format!("cd; if [ -e runs ]; then {second}; else {first}; fi; echo run >> runs"));
    assert_eq!(account.keys_of("program"), ["FIRST", "SECOND"]);
    assert_eq!(std::fs::read_to_string(account.home.path().join("runs")).unwrap(), "run\nrun\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_that_ends_during_a_command_names_the_remedy() {
    // A repair writes who has begun it, and then publishes or redoes.
    for (arguments, last_operation) in [(&["reconcile"][..], "Scan"), (REPLAY, "PutItem"), (RESTORE, "PutItem")] {
        let account = Account::new(&damaged_shop(arguments).0).await;
        // These keys are renewed for every request.
        account.write("program", print_keys("SHORT", PAST));
        account.state().deletion = Some((last_operation, account.home.path().join("program")));
        let output = account.command("program", arguments).output().unwrap();
        let told = printed(&output);
        assert!(output.status.code() == Some(3) && told.contains(REMEDY), "{arguments:?}: {output:?}");
    }
}

/// Returns a system that gives the command something to do, and the entity whose event was lost.
fn damaged_shop(arguments: &[&str]) -> (Arc<Shop>, String) {
    let shop = Shop::new(5);
    let entity = shop.plant(Loss::OfOne).entity;
    if arguments == RESTORE {
        shop.restore();
    }
    (shop, entity)
}

/// Runs a command again and again, with a key that expires after each of these numbers of requests, until one is enough.
async fn expire_during(arguments: &[&str], numbers: impl IntoIterator<Item = usize>) {
    for valid_requests in numbers {
        let (shop, entity) = damaged_shop(arguments);
        let account = Account::new(&shop).await;
        account.log_in(FUTURE);
        account.state().valid_requests = Some(valid_requests);
        let arguments = Vec::from_iter(arguments.iter().map(|word| if *word == "ENTITY" { &*entity } else { word }));
        let output = account.command("login", &arguments).output().unwrap();
        let (told, status) = (printed(&output), output.status.code().unwrap());
        if account.state().keys.len() <= valid_requests {
            assert!(valid_requests > 2 && !told.contains(REMEDY), "{told}");
            return;
        }
        let is_told = status != 0 && told.contains(REMEDY) && !told.contains("redacted");
        assert!(is_told, "{arguments:?} after {valid_requests} requests, status {status}: {told}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_expires_before_any_request_of_a_long_command_names_the_remedy() {
    for arguments in [&["reconcile"][..], REPLAY, RESTORE] {
        expire_during(arguments, 0..100).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_key_names_the_remedy_in_the_other_commands() {
    let erase = ["erase", "ENTITY", "--yes"];
    for arguments in [&["status"][..], &["doctor"], &["trace", "ENTITY"], &["quarantine", "list"], &erase] {
        expire_during(arguments, [2, 5, 15]).await;
    }
}
