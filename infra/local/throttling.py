"""Retries the demo's own calls to functions. A new AWS account runs only 10 instances at a time, which the consumers use up."""

import time
from collections.abc import Callable
from typing import TypeVar
from urllib.error import HTTPError

from botocore.exceptions import ClientError

T = TypeVar("T")
DELAYS_SECONDS = (0.2, 0.5, 1, 2, *[5] * 24)
# Lambda responds with 429, and API Gateway in front of a throttled function with 500 or 503.
BUSY = (429, 500, 503)


def retried(call: Callable[[], T], is_final: Callable[[T], bool] = lambda _: True) -> T:
    """Returns the result of a call that is safe to repeat. Waits for up to two minutes while it is throttled or its result is not final."""
    for delay in DELAYS_SECONDS:
        try:
            if is_final(result := call()):
                return result
        except (ClientError, HTTPError) as error:
            status = error.code if isinstance(error, HTTPError) else error.response["ResponseMetadata"]["HTTPStatusCode"]
            if status not in BUSY:
                raise
        time.sleep(delay)
    return call()
