"""The variables and the refusals of Azure, with Microsoft's emulator."""

import base64

import pytest

from conclave import Cluster
from conclave.cluster.backups.destination.errors import DestinationError, NotDeleted, ObjectError
from conclave.cluster.backups.destination.interface import destination_at
from conclave.cluster.model.errors import BadRequest
from tests.support.azurite import ACCOUNT, KEY
from tests.support.home import at_home
from tests.support.no_cloud import CLOSED
from tests.support.polling import until
from tests.support.ports import free_block
from tests.support.s3_server import BUCKET

URL = f"az://{BUCKET}"


@pytest.fixture
def container(azurite, export):
    export(**azurite.environment)
    return destination_at(URL)


@pytest.mark.e2e
def test_archived_blob_is_named(azurite, container):
    container.write("cold", b"content")
    azurite.archive("cold")

    with pytest.raises(ObjectError, match="BlobArchived") as refused:
        container.opened("cold")

    assert (refused.value.url, container.sizes()["cold"]) == (f"{URL}/cold", 7)


@pytest.mark.e2e
def test_leased_blob_stays_alone(azurite, container):
    for name in "ab":
        container.write(f"leased/{name}", b"content")
    azurite.lease("leased/a")

    with pytest.raises(NotDeleted) as refused:
        container.delete(["leased/a", "leased/b"])

    assert [*refused.value.stayed, *container.sizes("leased")] == ["leased/a", "a"]


@pytest.mark.e2e
def test_blob_that_breaks_a_list_is_named(azurite, container):
    azurite.put("/odd//name", "", **{"x-ms-blob-type": "BlockBlob"})

    with pytest.raises(DestinationError, match="odd//"):
        container.sizes("odd")


@pytest.mark.e2e
def test_connection_string_replaces_the_variables(azurite, export):
    text = f"AccountName={ACCOUNT};AccountKey={KEY};BlobEndpoint={azurite.endpoint};"
    export(AZURE_STORAGE_CONNECTION_STRING=text)

    assert destination_at(URL).sizes("nothing") == {}


@pytest.mark.e2e
@pytest.mark.parametrize(
    ("name", "value", "hint"),
    [
        ("AZURE_STORAGE_KEY", base64.b64encode(b"other").decode(), "with a new value"),
        ("AZURE_STORAGE_ENDPOINT", CLOSED, "check the server"),
    ],
)
def test_failure_of_all_requests_is_not_blamed_on_a_blob(container, export, name, value, hint):
    export(**{name: value})

    for request in (lambda: container.read("a", 0, 1), lambda: container.delete(["a"])):
        with pytest.raises(DestinationError) as refused:
            request()
        assert (type(refused.value), hint in str(refused.value.hint)) == (DestinationError, True)


@pytest.mark.e2e
def test_cluster_comes_back_from_a_container(azurite, export, tmp_path):
    export(**azurite.environment)
    with at_home(tmp_path):
        schedule = {"backup_every_ms": 3_600_000, "backup_to": f"{URL}/prod"}
        with Cluster.up(1, port_base=free_block(3), **schedule) as first:
            first.kv.put("key", "value")
            until(lambda: first.client.call("snapshot.flush")["saved"], "the saved changes", 30)

        with Cluster.up(1, name="again", port_base=free_block(3), seed_path=f"{URL}/prod") as again:
            assert again.kv.get("key") == b"value"


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("AZURE_STORAGE_KEY", None),
        ("AZURE_STORAGE_KEY", "not base64"),
        ("AZURE_STORAGE_ACCOUNT", "Not an account"),
        ("AZURE_STORAGE_ENDPOINT", "127.0.0.1:1"),
    ],
)
def test_invalid_variable_is_a_usage_error(export, name, value):
    export(**{"AZURE_STORAGE_ACCOUNT": ACCOUNT, "AZURE_STORAGE_KEY": KEY, name: value})

    with pytest.raises(BadRequest) as refused:
        destination_at(URL)

    assert name in refused.value.hint
