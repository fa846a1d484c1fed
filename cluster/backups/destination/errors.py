"""The failures of a destination that have a remedy, or that leave its other files usable."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from conclave.cluster.model.hints import Hint


class DestinationError(OSError):
    """A request has failed, and `hint` says what to do. `strerror` is the reason.

    Unless it is an `ObjectError`, the next request would fail too: the server is unreachable, the
    bucket does not exist, or the credentials are rejected.
    """

    right: str | None = None
    """The name of the right that the credentials lack, such as `s3:PutObject`."""

    def __init__(self, number: int | None, reason: str, hint: Hint) -> None:
        super().__init__(number, reason)
        self.hint = hint


class ObjectError(DestinationError):
    """The failure concerns one file alone: it is archived, forbidden, or locked."""

    def __init__(self, number: int | None, reason: str, hint: Hint, url: str) -> None:
        """`url` is the file's path if the destination is a directory."""
        super().__init__(number, reason, hint)
        self.url = url


class NotDeleted(ObjectError):
    """Some files have stayed, and the others are deleted. It describes the first that stayed."""

    def __init__(self, stayed: dict[str, ObjectError]) -> None:
        """`stayed` has the failure of each file, by its name in the destination."""
        first = next(iter(stayed.values()))
        super().__init__(first.errno, str(first.strerror), first.hint, first.url)
        self.stayed, self.right = stayed, first.right


def hint_of(error: BaseException | None, otherwise: Hint | str = "") -> Hint:
    """The hint of a `DestinationError`, or else another."""
    return error.hint if isinstance(error, DestinationError) else Hint(otherwise)


def delete_each(names: Iterable[str], delete: Callable[[str], object]) -> None:
    """Call a function for each name, also after an `ObjectError`.

    Raises:
        NotDeleted: there was such an error.
    """
    stayed = {}
    for name in names:
        try:
            delete(name)
        except ObjectError as error:
            stayed[name] = error
    if stayed:
        raise NotDeleted(stayed)
