"""`--probe` takes one check, or several with names."""

import click
import pytest

from conclave.tools.cli.options.probe_option import read_probes


@pytest.mark.parametrize(
    ("texts", "probes"),
    [
        ([], {}),
        (["http://127.0.0.1:{port}/?a=b"], {"": "http://127.0.0.1:{port}/?a=b"}),
        (["mode=fast ./check.sh"], {"": "mode=fast ./check.sh"}),
        (["read=tcp://127.0.0.1:{port}"], {"read": "tcp://127.0.0.1:{port}"}),
        (
            ["read=http://a/?b=c", "write=./order.sh"],
            {"read": "http://a/?b=c", "write": "./order.sh"},
        ),
    ],
)
def test_checks_have_names_where_there_are_several(texts, probes):
    assert read_probes(texts) == probes


@pytest.mark.parametrize(
    ("texts", "message"),
    [
        (["read=http://a/", "./order.sh"], "multiple probes must be named"),
        (["read=http://a/", "read=http://b/"], "duplicate probe name 'read'"),
    ],
)
def test_unclear_names_are_refused(texts, message):
    with pytest.raises(click.BadParameter, match=message):
        read_probes(texts)
