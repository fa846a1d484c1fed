"""The labels of a comparison's rows."""

import json

from tests.bench.compare import Row, rendered


def test_table_shows_the_label_and_json_keeps_the_title() -> None:
    rows = [Row(title="put, 1 client, processor", unit="ms/put", conclave=1.0, etcd=2.0)]

    assert rendered(rows).splitlines()[1].startswith("put, 1 client, CPU ")
    assert json.loads(rendered(rows, {"nodes": 3}))["rows"][0]["title"] == rows[0].title
