"""Lets `sam delete` read a stack that has nested applications.

`sam deploy` writes the emulator's address into the location of each nested template. `sam delete` takes bucket and key from that
location, but fails unless it begins with `https://s3`, as on AWS. Neither SAM nor MiniStack uses the location's host.
"""

import re

from ministack.services.cloudformation import handlers

LOCAL_LOCATION = re.compile(rb"\b(Location|TemplateURL): http://(?:127\.0\.0\.1|localhost):\d+/")


def install() -> None:
    original = handlers._ACTION_HANDLERS["GetTemplate"]

    def get_template(parameters: object) -> tuple[int, dict[str, str], bytes]:
        status, headers, body = original(parameters)
        return status, headers, LOCAL_LOCATION.sub(rb"\1: https://s3.localhost/", body)

    handlers._ACTION_HANDLERS["GetTemplate"] = get_template
