"""The verbs, keys and words of requests to the API server, and the versions that have expired."""

import json
from urllib.parse import parse_qs

import pytest

from conclave.cluster.kubernetes.objects import JSON, PROTOBUF, Summary
from conclave.cluster.kubernetes.protobuf import encode, wrap
from conclave.cluster.traffic.chain.expiry import Expiry
from conclave.cluster.traffic.chain.kube_describe import (
    HIDDEN,
    describe_error,
    describe_request,
    describe_response,
)
from conclave.cluster.traffic.kubernetes.request import understand
from conclave.cluster.traffic.kubernetes.status import (
    TOO_MANY_REQUESTS,
    failure,
    rejection,
    timeout,
)
from conclave.transport.http1 import Request

PODS, SECRETS = "/api/v1/namespaces/a/pods", "/api/v1/namespaces/a/secrets"
MERGE = "application/merge-patch+json"


def request(line, body=b"", media_type=JSON, **headers):
    method, target = line.split()
    path, _, query = target.partition("?")
    wire = body if isinstance(body, bytes) else json.dumps(body).encode()
    headers["content-type"] = media_type
    fields = parse_qs(query, keep_blank_values=True)
    return understand(Request(method, target, path, fields, headers, wire))


@pytest.mark.parametrize(
    ("line", "verb", "key"),
    [
        ("GET /api/v1/pods", "list", "pods"),
        (f"GET {PODS}/?watch=false", "list", "pods/a"),
        (f"GET {PODS}?watch=True", "watch", "pods/a"),
        (f"GET {PODS}/web?watch=1", "get", "pods/a/web"),
        ("GET /api/v1/watch/namespaces/a/pods/web", "watch", "pods/a/web"),
        (f"GET {PODS}/web/proxy/some/page", "get", "pods/a/web/proxy"),
        (f"POST {PODS}/web/eviction", "create", "pods/a/web/eviction"),
        (f"DELETE {PODS}", "deletecollection", "pods/a"),
        ("DELETE /api/v1/namespaces/a", "delete", "namespaces/a"),
        ("PUT /api/v1/namespaces/a/finalize", "update", "namespaces/a/finalize"),
        ("PATCH /apis/x.io/v1/namespaces/a/dbs/mine/status", "patch", "dbs/a/mine/status"),
        ("GET /api/v1/nodes/fake-1", "get", "nodes/fake-1"),
        ("GET /apis/apps/v1", "http", "/apis/apps/v1"),
        ("GET /openapi/v3/apis/apps/v1", "http", "/openapi/v3/apis/apps/v1"),
        ("GET /", "http", "/"),
        (f"OPTIONS {PODS}", "http", PODS),
    ],
)
def test_path_and_method_give_verb_and_key(line, verb, key):
    found = request(line)
    assert (found.verb, found.key) == (verb, key)


@pytest.mark.parametrize(
    ("body", "media_type", "key"),
    [
        ({"metadata": {"name": "web", "generateName": "x-"}}, JSON, "pods/a/web"),
        ({"metadata": {"name": None, "generateName": "web-"}}, JSON, "pods/a/web-"),
        (wrap("v1", "Pod", encode({1: encode({1: "", 2: "web-"})})), PROTOBUF, "pods/a/web-"),
        (b"metadata: {name: web}", "application/yaml", "pods/a"),
    ],
)
def test_create_has_the_name_in_its_body(body, media_type, key):
    assert request(f"POST {PODS}", body, media_type).key == key


def test_upgrade_is_recorded_without_its_command():
    found = request(f"POST {PODS}/web/exec?command=hunter2", upgrade="SPDY/3.1")
    assert (found.verb, found.key) == ("http", f"{PODS}/web/exec")
    assert describe_request(found) == "POST, upgrade to SPDY/3.1"


@pytest.mark.parametrize(
    ("found", "words"),
    [
        (request(f"GET {PODS}?labelSelector=a%3Db&limit=5&continue=x"), "a=b, limit 5, next page"),
        (request(f"GET {PODS}?watch=1&resourceVersion=7"), "from version 7"),
        (request(f"GET {PODS}?watch=1&resourceVersion=0"), "from now"),
        (
            request(f"GET {PODS}?watch=1&resourceVersion=7&sendInitialEvents=true"),
            "from now, with initial events",
        ),
        (request(f"PUT {PODS}/web", {"metadata": {"resourceVersion": "7"}}), "if version 7"),
        (request(f"PATCH {PODS}/web?dryRun=All", b'{"a":\n 1}', MERGE), 'dry run, merge {"a": 1}'),
        (request(f"PATCH {PODS}/web", b"x" * 97, MERGE), f"merge {'x' * 96}…"),
        (request(f"PATCH {SECRETS}/db", b'{"data":{}}', MERGE), "merge (11 bytes)"),
        (request(f"DELETE {PODS}/web", {"dryRun": ["All"]}), "dry run"),
        (
            request(f"DELETE {PODS}", wrap("v1", "DeleteOptions", encode({5: "All"})), PROTOBUF),
            "dry run",
        ),
        (request(f"DELETE {PODS}/web", {"dryRun": None}), ""),
    ],
)
def test_request_has_words(found, words):
    assert describe_request(found) == words


def test_deletion_that_waits_for_a_finalizer_says_so():
    found = Summary(version=7, deleting=True)
    assert describe_response(request(f"DELETE {PODS}/web"), found) == "terminating, version 7"


@pytest.mark.parametrize(
    ("path", "code", "reason", "words"),
    [
        (PODS, 422, "Invalid", "422 Invalid: text"),
        (PODS, 500, "", "500 InternalServerError: text"),
        (SECRETS, 404, "NotFound", "404 NotFound: text"),
        (SECRETS, 403, "Forbidden", f"403 Forbidden: {HIDDEN}"),
    ],
)
def test_error_begins_with_status_and_reason(path, code, reason, words):
    response = failure(JSON, Summary(code=code, reason=reason, message="text"))
    assert describe_error(request(f"POST {path}"), response) == words


def test_role_that_grants_too_much_names_the_missing_rule():
    message = (
        'user "system:serviceaccount:a:b" (groups=[]) is attempting to grant RBAC permissions not'
        " currently held:\n{first}\n{second}"
    )
    response = failure(JSON, Summary(code=403, reason="Forbidden", message=message))

    assert "a/b lacks the rule {first}, so" in describe_error(request(f"POST {PODS}"), response)


def test_error_in_plain_text_is_quoted():
    words = describe_error(request(f"GET {PODS}"), TOO_MANY_REQUESTS)
    assert words == "429 TooManyRequests: Too many requests, please try again later."


@pytest.mark.parametrize(("listed", "oldest"), [(12, 8), (0, 8), (5, 5)])
def test_version_of_a_new_list_is_never_expired(listed, oldest):
    expiry = Expiry(below=8, through=12)
    assert expiry.oldest == 13

    expiry.listed(listed)

    assert expiry.oldest == oldest


@pytest.mark.parametrize(
    ("line", "statuses"),
    [
        (f"POST {PODS}", [429, 500]),
        (f"GET {PODS}?watch=1", [429, 429]),
        (f"GET {PODS}/web/log", [500, 500]),
    ],
)
def test_rejection_is_one_that_the_api_server_has_for_the_request(line, statuses):
    assert [rejection(request(line), again=each).status for each in (False, True)] == statuses


@pytest.mark.parametrize(
    ("line", "media_type"),
    [
        (f"POST {PODS}", PROTOBUF),
        ("POST /apis/example.com/v1/things", JSON),
        (f"GET {PODS}", "text/plain; charset=utf-8"),
    ],
)
def test_timeout_has_the_encoding_of_the_api_server(line, media_type):
    response = timeout(request(line, accept=f"{PROTOBUF}, {JSON}"))

    assert (response.status, response.header("content-type")) == (504, media_type)
