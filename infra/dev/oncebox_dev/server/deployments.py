"""Notices that another tool has deployed something, and tells the watching runner.

Looking at MiniStack's memory costs far less than asking its API, which the runner therefore does only after a change.
"""

import itertools
import json
import logging
import os
import threading
import time
from pathlib import Path
from typing import NoReturn

from ministack.core.responses import request_scope
from ministack.services import apigateway, apigateway_v1, lambda_svc
from ministack.services import iam as identities

from . import development, iam

LOOK_SECONDS = 0.25


def install(file: Path) -> None:
    """After each change, `file` has a new number, and the Regions that have functions."""
    threading.Thread(target=_follow, args=(file,), daemon=True).start()


def _follow(file: Path) -> NoReturn:
    known, numbers = _state(), itertools.count()
    while True:
        time.sleep(LOOK_SECONDS)
        try:
            if (state := _state()) == known:
                continue
            # A new permission or setting may be the repair.
            iam._can_poll.cache_clear()
            functions = list(lambda_svc._functions._data)
            for account, region, name in functions:
                with request_scope(account, region):
                    development._retry_now(name)

            regions = sorted({region for _account, region, _name in functions})
            file.with_suffix(".new").write_text(json.dumps({"number": next(numbers), "regions": regions}))
            os.replace(file.with_suffix(".new"), file)
            known = state
        except Exception:
            logging.exception("a deployment was not reported")


def _state() -> str:
    functions = [each["config"].get("RevisionId") for each in list(lambda_svc._functions._data.values())]
    routes = (lambda_svc._function_urls, apigateway._routes, apigateway._stages, apigateway_v1._resources, apigateway_v1._stages_v1)
    permissions = (identities._roles, identities._policies)
    return repr([functions, list(lambda_svc._esms._data), *(list(each._data.values()) for each in (*routes, *permissions))])
