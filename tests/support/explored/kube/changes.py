"""The controller of `states.py` with a planted bug: it reacts to changes only.

It misses each change that happens while it has no watch.
"""

import logging
import time

from states import ERRORS, RETRY_S, changes_since, list_databases, reconcile


def until_done(function, *arguments):
    while True:
        try:
            return function(*arguments)
        except ERRORS as error:
            logging.warning("trying again after: %s", error)
            time.sleep(RETRY_S)


def follow() -> None:
    for database in changes_since(list_databases()["metadata"]["resourceVersion"]):
        until_done(reconcile, database)


while True:
    until_done(follow)
