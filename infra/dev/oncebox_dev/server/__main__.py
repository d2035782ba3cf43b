"""The emulator's process, which `Emulator` starts and configures."""

import os
from pathlib import Path

from ministack.app import main

from . import (
    bursts,
    change_sets,
    corrections,
    cors,
    deployments,
    development,
    dynamodb_writes,
    iam,
    load,
    metrics,
    openapi,
    resource_settings,
    retained,
    sns_attributes,
    sns_filters,
    sns_groups,
    sns_sizes,
    streams,
    template_urls,
    wrong_keys,
)

if __name__ == "__main__":
    iam.install()
    metrics.install()
    dynamodb_writes.install()
    corrections.install()
    load.install()
    bursts.install()
    openapi.install()
    cors.install()
    resource_settings.install()
    sns_attributes.install()
    sns_filters.install()
    sns_groups.install()
    sns_sizes.install()
    streams.install()
    template_urls.install()
    change_sets.install()
    retained.install()
    if os.environ.get("JOURNAL"):
        development.install()
        wrong_keys.install()
    if file := os.environ.get("DEPLOYMENTS"):
        deployments.install(Path(file))
    if file := os.environ.get("OLD_FILTERS"):
        sns_filters.delay_changes(Path(file))
    if longest := os.environ.get("LONGEST_RETRY_DELAY"):
        corrections.limit_retry_delays(int(longest))
    main()
