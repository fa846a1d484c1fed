"""The options with which the user allows a drill more (`tools.scenario.run.consent`)."""

from __future__ import annotations

import click

data_loss_option = click.option(
    "--allow-data-loss",
    is_flag=True,
    help="Use the running cluster even if the drill loses disks or rolls back writes. On a "
    "target, allow kills of an old etcd that may then lose data.",
)
compaction_option = click.option(
    "--allow-compaction",
    is_flag=True,
    help="Let the drill compact the history of your cluster or of a target. `kv restore` then "
    "cannot go back before it.",
)
values_option = click.option(
    "--show-values",
    is_flag=True,
    help="Report the values of a cluster that was not created for this run.  [default: only their "
    "lengths and hashes]",
)
