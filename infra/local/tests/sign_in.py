"""Made-up profiles for each way to sign in, the services that hand out their keys, and the tests that clone and bundle share."""

import hashlib
import json
import os
import re
import subprocess
import tempfile
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

PAST, FUTURE = "2020-01-01T00:00:00Z", "2999-01-01T00:00:00Z"
USER = "arn:aws:iam::111122223333:user"
CONFIG = f"""\
[profile login]
login_session = {USER}/volunteer
region = eu-west-1
[profile role]
role_arn = arn:aws:iam::111122223333:role/administrator
source_profile = login
region = eu-west-1
[profile sso]
sso_session = work
sso_account_id = 111122223333
sso_role_name = administrator
region = eu-west-1
[sso-session work]
sso_start_url = http://127.0.0.1/start
sso_region = eu-west-1
"""
# The key of the curve P-256 whose secret is the number 1.
DPOP_KEY = ("MHcCAQEEIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAABoAoGCCqGSM49AwEHoUQDQgAEaxfR8uEsQkf4vOblY6RA8ncDfYEt6zOg9KE5RdiYwpZP"
            "40Li/hp/m47n60p8D54WK84zV2sxXs7LtkBoN79R9Q==")


def keys(key_id):
    return {"accessKeyId": key_id, "secretAccessKey": "SECRET", "sessionToken": "SECRET"}


class Services(BaseHTTPRequestHandler):
    """Renews logins. STS names the caller after the key that has signed the request."""

    def do_GET(self):
        self.answer(200, json.dumps({"roleCredentials": keys(self.headers["x-amz-sso_bearer_token"]) | {"expiration": 32_000_000_000_000}}))

    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"])).decode()
        if self.path == "/":
            self.sts(re.search(r"Action=(\w+)", body)[1], re.search(r"Credential=([\w-]+)", self.headers["authorization"])[1])
        elif self.server.has_ended:
            self.answer(401, json.dumps({"__type": "AccessDeniedException", "error": "TOKEN_EXPIRED", "message": "The token has expired."}))
        elif self.path == "/v1/token" and self.headers["dpop"]:
            self.answer(200, json.dumps({"accessToken": keys("RENEWED"), "tokenType": "aws_sigv4", "expiresIn": 900, "refreshToken": "r"}))
        elif self.path == "/token":
            self.answer(200, json.dumps({"accessToken": "RENEWED", "expiresIn": 3600, "refreshToken": "r"}))
        else:
            self.answer(400, "{}")

    def sts(self, action, key_id):
        if self.server.has_ended:
            self.answer(403, "<ErrorResponse><Error><Code>ExpiredToken</Code><Message>Expired</Message></Error></ErrorResponse>")
            return
        result = {
            "GetCallerIdentity": f"<Account>111122223333</Account><Arn>{USER}/{key_id}</Arn>",
            "AssumeRole": f"<Credentials><AccessKeyId>ROLE-OF-{key_id}</AccessKeyId><SecretAccessKey>SECRET</SecretAccessKey>"
                          f"<SessionToken>SECRET</SessionToken><Expiration>{FUTURE}</Expiration></Credentials>",
        }[action]
        self.answer(200, f"<{action}Response><{action}Result>{result}</{action}Result></{action}Response>")

    def answer(self, status, body):
        self.send_response(status)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_):
        pass


class SignIn:
    """Runs `command` in `folder` as far as its question, and declines. Nothing is built before the answer."""

    def setUp(self):
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.write(".aws/config", CONFIG)
        self.services = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), Services))
        self.services.has_ended = False
        threading.Thread(target=self.services.serve_forever, daemon=True).start()
        self.addCleanup(self.services.shutdown)

    def write(self, name, text):
        (self.home / name).parent.mkdir(parents=True, exist_ok=True)
        (self.home / name).write_text(text)

    def log_in(self, expires_at):
        """Writes what `aws login` and `aws sso login` leave."""
        token = {"refreshToken": "SECRET", "clientId": "client"}
        login = {"accessToken": keys("CACHED") | {"accountId": "111122223333", "expiresAt": expires_at}, "dpopKey": DPOP_KEY}
        self.write(f".aws/login/cache/{hashlib.sha256(f'{USER}/volunteer'.encode()).hexdigest()}.json", json.dumps(token | login))
        sso = {"accessToken": "CACHED", "expiresAt": expires_at, "clientSecret": "SECRET", "registrationExpiresAt": FUTURE}
        self.write(f".aws/sso/cache/{hashlib.sha1(b'work').hexdigest()}.json", json.dumps(token | sso))

    def start(self, **variables):
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "YES", "PYTHONPATH"))}
        # The tools stay in the real home folder.
        tools = {"CARGO_HOME": ".cargo", "RUSTUP_HOME": ".rustup", "PYENV_ROOT": ".pyenv", "XDG_CONFIG_HOME": ".config"}
        for name, folder in tools.items():
            environment.setdefault(name, str(Path.home() / folder))
        environment |= {"HOME": str(self.home), "REPORT": str(self.home / "report.md"), "AWS_EC2_METADATA_DISABLED": "true",
                        "AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.services.server_port}", "no_proxy": "127.0.0.1"}
        done = subprocess.run(self.command, cwd=self.folder, env=environment | variables, input="n\n", text=True, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, timeout=900)
        self.assertNotRegex(done.stdout, "Traceback|SECRET\\b")
        return done.stdout

    def test_a_login_reaches_the_question_with_its_cached_keys(self):
        self.log_in(FUTURE)
        self.assertRegex(self.start(AWS_PROFILE="login"), r"(?s)eu-west-1, as \S+/CACHED\..*Continue\?.*nothing was created")

    def test_each_expired_login_is_renewed(self):
        for profile, key_id in (("login", "RENEWED"), ("role", "ROLE-OF-RENEWED"), ("sso", "RENEWED")):
            self.log_in(PAST)
            self.assertRegex(self.start(AWS_PROFILE=profile), rf"(?s)as \S+/{key_id}\..*Continue\?", profile)

    def test_a_session_that_has_ended_names_the_remedy(self):
        self.log_in(PAST)
        self.services.has_ended = True
        for profile in ("login", "sso"):
            self.assertRegex(self.start(AWS_PROFILE=profile), "could not sign in: .*; run `aws login` or `aws sso login`", profile)
        exported = {"AWS_ACCESS_KEY_ID": "EXPORTED", "AWS_SECRET_ACCESS_KEY": "SECRET", "AWS_SESSION_TOKEN": "SECRET"}
        self.assertRegex(self.start(AWS_PROFILE="login", **exported), "ExpiredToken.*; unset AWS_ACCESS_KEY_ID")
