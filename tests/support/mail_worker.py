"""Writes `mail` for each `job`, and then deletes the job. After a crash between the two, the mail
is duplicated.

    mail_worker.py SECONDS SECONDS SECONDS     the sleep before each request of its start
"""

import sys
import time

from explored_program import encoded, results


def call(verb, key):
    return next(results(f"kv/{verb}", key=encoded(key)))


def send():
    call("put", "mail")
    call("deleterange", "job")


def main(before_s, loading_s, watching_s):
    time.sleep(before_s)
    call("range", "settings")
    time.sleep(loading_s)
    found = call("range", "job")
    if found.get("kvs"):
        send()
    time.sleep(watching_s)
    revision = int(found["header"]["revision"]) + 1
    request = {"key": encoded("job"), "start_revision": revision, "filters": ["NODELETE"]}
    for response in results("watch", create_request=request):
        if "events" in response:
            send()


if __name__ == "__main__":
    main(*map(float, sys.argv[1:]))
