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
from ministack.services import apigateway, apigateway_v1, cloudformation, eventbridge, lambda_svc, sns
from ministack.services import iam as identities

from . import development, iam

LOOK_SECONDS = 0.25


def install(file: Path) -> None:
    """After each change, `file` has a new number, the Regions that have functions, and whether a stack is still changing."""
    threading.Thread(target=_follow, args=(file,), daemon=True).start()


def _follow(file: Path) -> NoReturn:
    known, numbers = (_is_deploying(), _state()), itertools.count()
    while True:
        time.sleep(LOOK_SECONDS)
        try:
            is_deploying = _is_deploying()
            if (state := (is_deploying, _state())) == known:
                continue
            # A new permission or setting may be the repair.
            iam._can_poll.cache_clear()
            functions = list(lambda_svc._functions._data)
            for account, region, name in functions:
                with request_scope(account, region):
                    development._retry_now(name)

            regions = sorted({region for _account, region, _name in functions})
            file.with_suffix(".new").write_text(json.dumps({"number": next(numbers), "regions": regions, "is_deploying": is_deploying}))
            os.replace(file.with_suffix(".new"), file)
            known = state
        except Exception:
            logging.exception("a deployment was not reported")


def _is_deploying() -> bool:
    statuses = {each.get("StackStatus", "") for each in list(cloudformation._stacks._data.values())}
    return any(each.endswith("_IN_PROGRESS") for each in statuses - {"REVIEW_IN_PROGRESS"})  # which waits for a person


def _state() -> str:
    functions = [each["config"].get("RevisionId") for each in list(lambda_svc._functions._data.values())]
    routes = (lambda_svc._function_urls, apigateway._routes, apigateway._stages, apigateway_v1._resources, apigateway_v1._stages_v1)
    permissions = (identities._roles, identities._policies)
    stores = [list(each._data.values()) for each in (*routes, *permissions, eventbridge._rules, eventbridge._targets)]
    subscriptions = [each.get("subscriptions") for each in list(sns._topics._data.values())]
    return repr([functions, list(lambda_svc._esms._data), subscriptions, stores])
