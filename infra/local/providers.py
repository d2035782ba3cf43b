"""Calls the demo's payment and mail providers, which run on this machine, or behind API Gateway in an account."""

import os
import ssl
import urllib.request

from account_check import network
from botocore.httpsession import get_cert_path
from throttling import retried

TIMEOUT_SECONDS = 10


def call(url: str, body: bytes | None = None) -> bytes:
    """Returns the body of the response. HTTPS works wherever boto3 does, which has deployed the providers."""
    handlers: list[urllib.request.BaseHandler] = [urllib.request.ProxyHandler({})]
    if url.startswith("https:"):
        # The Python of python.org has no certificates on macOS.
        context = ssl.create_default_context()
        context.load_verify_locations(os.environ.get("AWS_CA_BUNDLE") or get_cert_path(True))
        handlers = [urllib.request.ProxyHandler(), urllib.request.HTTPSHandler(context=context)]
    opener = urllib.request.build_opener(*handlers)

    def fetch() -> bytes:
        with opener.open(url, body, timeout=TIMEOUT_SECONDS) as response:
            content: bytes = response.read()
        return content

    return retried(lambda: network.answered("the demo's provider", fetch))
