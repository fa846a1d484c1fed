"""Services of `conclave.toml` have one probe, or several with names."""

import pytest

from conclave.tools.cli.framework.exit import Failure
from conclave.tools.cli.service_settings import configured


def test_probes_of_a_service_may_have_names():
    one = configured("shop", {"run": "shop", "probe": "tcp://127.0.0.1:1"})
    several = configured(
        "shop", {"run": "shop", "probe": {"read": "tcp://127.0.0.1:1", "write": "./order.sh"}}
    )

    assert [*one.all_probes] == [""]
    assert [*several.all_probes] == ["read", "write"]


def test_probe_with_an_invalid_name_is_refused():
    with pytest.raises(Failure, match="invalid probe name 'Read orders'"):
        configured("shop", {"run": "shop", "probe": {"Read orders": "./order.sh"}})
