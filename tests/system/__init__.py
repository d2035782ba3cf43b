"""Trials of the whole product, which deploy stacks or follow the manual. The Makefile runs them as the package `system`."""

import bootstrap  # noqa: F401 - lets the tests import oncebox_dev
