"""A kopf operator that records the size with which it first saw a database."""

import kopf


@kopf.on.create("databases")
def create(spec, **_):
    return {"size": spec["size"]}
