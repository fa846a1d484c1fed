"""A pytest plug-in that keeps all tests from the clouds, and from the user's credentials.

Programs inherit variables that name a closed port as the server, and no file with credentials. The
test's own process also cannot resolve a cloud's name, or connect to a metadata address.
"""

import os
import re
import sys

CLOSED = "http://127.0.0.1:1"
VARIABLES = {
    "AWS_ENDPOINT_URL": CLOSED,
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
    "AWS_EC2_METADATA_DISABLED": "true",
    "AZURE_STORAGE_ENDPOINT": CLOSED,
}
CLOUD = re.compile(
    r"169\.254\..*|fd00:ec2:.*|(.*\.)?(amazonaws\.com(\.cn)?|api\.aws|core\.windows\.net)\.?",
    re.IGNORECASE,
)


class CloudReached(BaseException):
    """No client takes it for a reason to retry."""


def isolate(environment):
    for name in [each for each in environment if each.startswith(("AWS_", "AZURE_"))]:
        del environment[name]
    environment.update(VARIABLES)


def _refuse_cloud(event, details):
    if event == "socket.getaddrinfo":
        host = details[0]
    elif event == "socket.connect" and isinstance(details[1], tuple):
        host = details[1][0]
    else:
        return
    if isinstance(host, str) and CLOUD.fullmatch(host):
        raise CloudReached(host)


def pytest_configure():
    isolate(os.environ)
    sys.addaudithook(_refuse_cloud)
