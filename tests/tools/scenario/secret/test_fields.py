"""A weak password is hidden in whichever format a Secret has it, and the API's names are not."""

import json
from base64 import b64encode
from random import Random
from typing import Literal
from urllib.parse import quote

import msgspec
import pytest

from conclave.tools.scenario.run.cluster_secrets import DEFINITIONS, SECRETS, secrets_in
from conclave.tools.scenario.secret.hiding import Secrets, hidden_texts


def encoded(text):
    return b64encode(text.encode()).decode()


FIELDS = {"properties": {"password": {}, "superuserSecretName": {}, "storageConfig": {}}}
DEFINITION = {
    "group": "shop.test",
    "names": {"kind": "WarehouseDatacenter", "plural": "warehousedatacenters"},
    "versions": [{"schema": {"openAPIV3Schema": {"properties": {"spec": FIELDS}}}}],
}
WEAK = ["qkzhwmxrtplv", "Sunshine", "hunter2", "admin", "012345", "open-sesame", "replicas"]
FORMATS = [
    "postgres://app:PW@db:5432/shop",
    "redis://:PW@db",
    "mongodb://app:PW@a:1,b:2/shop?replicaSet=a",
    "nats://a:other@a,nats://b:PW@b",
    "jdbc:postgresql://db/shop?user=app&password=PW&ssl=true",
    "jdbc:oracle:thin:app/PW@db:1521/shop",
    "app:PW@tcp(db:3306)/shop",
    "host=db password=PW dbname=shop",
    "host=db password = 'PW' dbname=shop",
    "Server=db;User Id=app;Pwd={PW};",
    "db:6379,password=PW,ssl=True",
    "[client]\r\nuser = app\r\npassword = PW ; old\r\n",
    'export DB_PASS="PW"\nexport A=1',
    'sasl.jaas.config=a.Module required username="app" password="PW";',
    "port 6379\nrequirepass PW\n",
    "user app on >PW ~*",
    "machine db login app password PW",
    "db:5432:*:app:PW",
    '"app" "PW"\n',
    "CREATE USER app WITH PASSWORD 'PW';",
    "<users><password>PW</password></users>",
    '{"db": [{"adminPassword": "PW"}]}',
    "a: &a PW\ndb: {password: *a}",
    "a: 1\n---\npassword: >\n  PW\n",
    "env:\n- name: DB_PASSWORD\n  value: PW",
    "passwords: {app: PW}",
    "a: {{ broken\n  password: PW # old",
    "auth: app:PW",
]
NESTINGS = [str, encoded, lambda text: json.dumps({"file": text})]


def secrets_with(**data):
    secret = {"data": {key: encoded(value) for key, value in data.items()}}
    stored = {
        b"/registry/namespaces/default": {},
        SECRETS + b"default/admin": secret,
        SECRETS + b"default/postgres-login": {},
        DEFINITIONS + b"warehousedatacenters.shop.test": {"spec": DEFINITION},
    }
    return secrets_in((key, json.dumps(value).encode()) for key, value in stored.items())


@pytest.mark.parametrize(
    ("stored", "printed", "shown"),
    [
        ("sentinel auth-pass main cheese", "db://app:cheese@db", "db://app:(hidden)@db"),
        ("password=hunter2", "mysql -uroot -phunter2", "mysql -uroot -p(hidden)"),
        ("password=a&b<c", "<p>a&amp;b&lt;c</p>", "<p>(hidden)</p>"),
    ],
)
def test_weak_password_is_hidden_where_a_program_uses_it(stored, printed, shown):
    assert secrets_with(config=stored).hide(printed) == shown


@pytest.mark.parametrize("form", FORMATS)
def test_weak_password_is_hidden_in_any_format(form):
    for password in WEAK:
        for nested in NESTINGS:
            hide = secrets_with(config=nested(form.replace("PW", password))).hide

            assert hide(f"using {password}: denied") == "using (hidden): denied"
            assert password not in hide(f"cannot reach postgres://app:{password}@db:5432/other")


@pytest.mark.parametrize("password", ["p@ss/w:rd", "a b&c=d", 'ä"b\\c#', "it's;+%"])
@pytest.mark.parametrize(
    "write",
    [
        lambda it: f"amqp://app:{quote(it, safe='')}@db",
        lambda it: f"amqp://db?password={quote(it)}&a=b",
        lambda it: f"password={it}\n",
        lambda it: f"password = {json.dumps(it)}",
        lambda it: json.dumps({"auths": {"a.test": {"auth": encoded(f"app:{it}")}}}),
    ],
)
def test_escaped_password_is_hidden_as_the_program_reads_it(write, password):
    assert secrets_with(config=write(password)).hide(f"<{password}>") == "<(hidden)>"


@pytest.mark.parametrize(
    "form", ["PW", '{"app": "PW"}', "app:PW", "https://PW@a.test", "https://a.test/hook/PW"]
)
def test_word_with_an_unknown_key_is_hidden(form):
    assert secrets_with(a=form.replace("PW", WEAK[0])).hide(WEAK[0]) == "(hidden)"


@pytest.mark.parametrize(
    ("password", "text"),
    [
        ("pw", "pw: a://b:{0}@c password={0} password=pwx"),
        ("password", 'spec.password {{"password":"{0}"}} password={0}'),
        ("admin", "secrets/default/admin a://b:{0}@c, kubectl delete secret admin"),
        ("default", "kubectl delete secret a -n default, password={0}/a"),
        ("postgres", "postgres-login has {0}"),
        ("secret", "Secret default/a has {0}"),
        ("test", "warehousedatacenter.shop.test has {0}"),
    ],
)
def test_password_that_is_also_a_name_stays_only_as_that_name(password, text):
    assert secrets_with(password=password).hide(text.format(password)) == text.format("(hidden)")


@pytest.mark.parametrize(
    "value",
    [
        "warehousedatacenter-webhook.default.svc",
        "\0x1warehousedatacenter0\0",
        "WarehouseDatacenter",
        "superuserSecretName",
        '{"spec":{"storageConfig":{"superuserSecretName":"x7Gq2kPz9"}}}',
        "storageConfig:\n  serviceAccountName: a\n  persistentvolumeclaims: 1\n",
        "user=postgres\nauth=true\nsslmode=required\nurl=postgres://a:x7Gq2kPz9@b/inventory",
    ],
)
def test_names_and_settings_stay_readable(value):
    text = (
        "WarehouseDatacenter warehousedatacenters/default/a spec.serviceAccountName"
        " persistentvolumeclaims postgres true required inventory"
        " kubectl patch warehousedatacenter.shop.test warehousedatacenter-worker"
        """ -p '{"spec":{"storageConfig":{"superuserSecretName":"a"}}}'"""
    )

    assert secrets_with(a=value).hide(text) == text


def test_password_within_a_variable_is_hidden_but_a_short_one_renames_no_run():
    secrets = Secrets((("DSN", "postgres://app:shop@db"),))

    assert secrets.hide("mysql://a:shop@b") == "mysql://a:${DSN}@b"
    assert secrets.hide_in_name("shop/orders") == "shop/orders"


class Line(msgspec.Struct):
    role: Literal["before", "after"]
    text: str


def test_password_that_is_a_constant_of_a_report_does_not_break_it():
    hide = secrets_with(password="after").hide

    assert hidden_texts(Line("after", "<after>"), hide) == Line("after", "<(hidden)>")


def test_malformed_value_is_hidden_as_a_whole():
    random, signs = Random(0), [*"\"'\\{}[]:=@&*!%\n ", "://", ": ", "password", "\\ud800", "é"]
    values = [f"x7Gq{''.join(random.choices(signs, k=20))}2kPz" for _ in range(100)]

    for value in (*values, "[" * 2_000, "a: &a [*a]", "a=" * 500):
        assert secrets_with(a=value).hide(value) == "(hidden)"
