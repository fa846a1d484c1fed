"""Manifests are read from each kind of source, and adapted before they are installed."""

from base64 import b64decode
from pathlib import Path

import pytest
from cryptography import x509

from conclave.tools.kube.errors import BadManifest
from conclave.tools.kube.manifests.documents import parse_objects
from conclave.tools.kube.manifests.prepare import prepare
from conclave.tools.kube.manifests.read import manifest_files, read_source
from tests.support.control_plane import SEARCH_PATH, needs

SHOP = Path(__file__).parents[2] / "support" / "explored" / "shop" / "config" / "default"
MAP = "{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}"
STAND_IN = {"shop-controller-manager": 2}


@pytest.fixture
def shop():
    return {it["kind"]: it for file in manifest_files(SHOP) for it in read_source(str(file))}


def prepared(shop, stand_ins=STAND_IN):
    found = prepare(list(shop.values())[::-1], stand_ins, is_complete=True)
    return {each["kind"]: each for each in found.objects}, found.notes


@pytest.mark.parametrize("source", [".", "my dir", "my dir/a.yaml", "*/*.yaml", "cat */a.yaml"])
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_source_is_a_path_a_pattern_or_a_command(tmp_path, monkeypatch, source, encoding):
    monkeypatch.chdir(tmp_path)
    Path("my dir").mkdir()
    Path("my dir/a.yaml").write_text(f"---\r\n---\r\nkind: List\r\nitems: [{MAP}]", encoding)

    assert [it["metadata"] for it in read_source(source)] == [{"name": "a", "namespace": "default"}]


@needs("helm", "kube-apiserver")
@pytest.mark.parametrize(
    ("source", "namespace"), [("ch", "default"), ('helm template ch -n "$NS"', "mine")]
)
def test_objects_of_a_chart_get_its_namespace(tmp_path, monkeypatch, source, namespace):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", SEARCH_PATH)
    monkeypatch.setenv("NS", "mine")
    Path("ch/templates").mkdir(parents=True)
    Path("ch/Chart.yaml").write_text("{apiVersion: v2, name: ch, version: 1.0.0}")
    Path("ch/templates/a.yaml").write_text(MAP)

    assert [each["metadata"]["namespace"] for each in read_source(source)] == [namespace]


def test_command_cannot_find_the_users_cluster(monkeypatch):
    monkeypatch.setenv("KUBECONFIG", "mine")

    (found,) = read_source('echo "{apiVersion: v1, kind: A, metadata: {name: $KUBECONFIG}}"')

    assert found["metadata"]["name"].endswith("nowhere.yaml")


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ("config/missing", "config/missing not found"),
        ("echo broken >&2; exit 3", "failed: broken"),
        ("echo '# nothing'", "has no Kubernetes objects"),
        ("echo 'replicas: 3'", "needs apiVersion, kind and metadata.name"),
        ("echo 'a: ['", "line 2"),
        ("echo '&a {apiVersion: v1, kind: A, metadata: {name: a}, b: *a}'", "more than 1000000"),
    ],
)
def test_bad_source_is_explained(source, message):
    with pytest.raises(BadManifest, match=message):
        read_source(source)


@pytest.mark.parametrize("pod", ["null", "{containers: []}", "{containers: [{image: a}]}"])
def test_missing_field_is_named_with_its_file_and_object(pod):
    text = "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: a}\nspec:\n  template:\n"

    with pytest.raises(BadManifest, match=r"a\.yaml .* Deployment a lacks .*containers\.name"):
        parse_objects(f"{text}    metadata: {{}}\n    spec: {pod}", "a.yaml")


def test_values_are_read_as_by_kubectl():
    (found,) = parse_objects(MAP[:-1] + ", data: [2024-01-02, =, 12:30, 0644]}", "a")

    assert found["data"] == ["2024-01-02", "=", "12:30", 0o644]


def test_definitions_come_first_and_webhooks_last(shop):
    first, *_, workload, last = prepared(shop)[0]

    assert (first, workload) == ("CustomResourceDefinition", "Deployment")
    assert last == "ValidatingWebhookConfiguration"


def test_injected_ca_has_signed_the_certificate(shop):
    objects, notes = prepared(shop)

    bundle = objects["ValidatingWebhookConfiguration"]["webhooks"][0]["clientConfig"]["caBundle"]
    issued = x509.load_pem_x509_certificate(b64decode(objects["Secret"]["data"]["tls.crt"]))
    issued.verify_directly_issued_by(x509.load_pem_x509_certificate(b64decode(bundle)))
    assert notes == []


def test_webhook_on_another_machine_is_skipped(shop):
    webhook = shop["ValidatingWebhookConfiguration"]["webhooks"][0]
    webhook["clientConfig"] = {"url": "https://policy.invalid/check"}

    objects, notes = prepared(shop)

    assert objects["ValidatingWebhookConfiguration"]["webhooks"] == []
    assert notes == [
        "the webhook odd.shop.example.com is skipped: it points to another machine, policy.invalid"
    ]


def test_webhooks_without_a_stand_in_are_skipped(shop):
    objects, notes = prepared(shop, {})

    assert "conversion" not in objects["CustomResourceDefinition"]["spec"]
    assert [it.partition(": ")[2] for it in notes] == 2 * [
        "no service stands in for Deployment shop-controller-manager"
    ]


def test_hook_for_helm_test_is_left_out(shop):
    shop["ServiceAccount"]["metadata"]["annotations"] = {"helm.sh/hook": "test"}

    assert "ServiceAccount" not in prepared(shop)[0]


def test_unknown_deployment_lists_the_known_ones(shop):
    with pytest.raises(BadManifest, match="'shop' not found") as raised:
        prepared(shop, {"shop": 1})

    assert raised.value.hint == "use one of: shop-system/shop-controller-manager"


def test_malformed_object_is_explained(shop):
    del shop["ValidatingWebhookConfiguration"]["webhooks"][0]["clientConfig"]

    with pytest.raises(BadManifest, match="lacks the field 'clientConfig'"):
        prepared(shop)
