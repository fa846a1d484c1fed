"""The variables with which programs find a cluster."""

import pytest

from conclave.cluster.settings.variables import client_variables

TLS = {"cacert": "ca.pem", "cert": "", "key": ""}


@pytest.mark.parametrize(
    ("endpoints", "tls", "urls"),
    [
        (["127.0.0.1:1", "[::1]:2"], None, "http://127.0.0.1:1,http://[::1]:2"),
        (["http://localhost:1"], None, "http://localhost:1"),
        (["https://[::1]:1", "localhost:2"], TLS, "https://[::1]:1,https://localhost:2"),
        ([], None, ""),
    ],
)
def test_endpoint_urls_always_have_a_scheme(endpoints, tls, urls):
    variables = client_variables(endpoints, tls)

    assert variables["CONCLAVE_ENDPOINT_URLS"] == urls
    assert variables["ETCDCTL_ENDPOINTS"] == ",".join(endpoints)
