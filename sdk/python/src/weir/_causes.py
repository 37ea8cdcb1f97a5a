"""The extensions with which an event names its cause."""

from collections.abc import Mapping
from hashlib import sha256
from typing import Any, Protocol


class ReceivedEvent(Protocol):
    """The part of an Event that its effects refer to."""

    @property
    def source(self) -> str: ...
    @property
    def id(self) -> str: ...
    @property
    def extensions(self) -> Mapping[str, str]: ...


type Cause = ReceivedEvent | Mapping[str, Any]


def cause_extensions(cause: Cause) -> dict[str, str]:
    """Returns the extensions that `caused_by` sets, for the outbox's SQL function `weir.record_event`.

    The cause is an Event, or the parsed body of a verified webhook. Raises a TypeError for anything else.
    """
    attributes: Mapping[str, Any] = {}
    if isinstance(cause, Mapping):
        # Any payload can have a source and an id.
        attributes = cause if "specversion" in cause else {}
    elif all(hasattr(cause, name) for name in ("source", "id", "extensions")):
        attributes = {**cause.extensions, "source": cause.source, "id": cause.id}
    source, cause_id = attributes.get("source"), attributes.get("id")
    if not (isinstance(source, str) and isinstance(cause_id, str) and source and cause_id):
        raise TypeError("A cause must be an Event, or the CloudEvent in a webhook's body. A template gives neither.")
    return {
        "causationid": cause_id,
        "weircausationsource": source,
        "correlationid": attributes.get("correlationid") or sha256(f"{source} {cause_id}".encode()).hexdigest()[:32],
    }
