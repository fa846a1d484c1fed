"""A kopf operator with a handler for deletions, for which kopf adds its finalizer."""

import kopf


@kopf.on.delete("databases")
def delete(name, logger, **_):
    logger.info("%s is deleted", name)
