"""Checks an event for the outbox and for a test client, with the rules and default limits of lib/core/cloudevents/."""

import re
import time
from base64 import b64encode
from collections.abc import Iterator
from dataclasses import replace
from typing import TypedDict
from urllib.parse import quote

from connectrpc.code import Code
from protobuf.wkt import Timestamp

from ._errors import Violation, WeirError
from ._event import Event, to_datetime, to_event
from .gen.io.cloudevents.v1.cloudevents_pb import CloudEvent
from .gen.weir.v1 import event_pb as pb

DAY = 86400
MAX_BYTES = {"id": 512, "source": 1024, "subject": 1024, "type": 256, "weiridempotencykey": 256}
CORE = {"specversion", "id", "source", "type", "time", "subject", "datacontenttype", "dataschema"}
SEGMENT = r"\w.~!$&'()*+,;=:@%-"
BRACKETED_HOST = rf"//([{SEGMENT}]*@)?\[[\w.~!$&'()*+,;=:-]+\](:\d*)?(?![^/?#])"
AFTER_SCHEME = rf"(?!.*%(?![\da-fA-F]{{2}}))({BRACKETED_HOST})?[/{SEGMENT}]*(\?[/?{SEGMENT}]*)?(#[/?{SEGMENT}]*)?"
SCHEME = r"[a-zA-Z][a-zA-Z\d+.-]*:"
TOKEN = r"[\w!#$%&'*+.^`{|}~-]+"
QUOTED = r'"([ !#-\[\]-~]|\\[ -~])*"'
FORMATS = {
    "specversion": (r"1\.0", '"1.0"'),
    "source": (rf"({SCHEME}|(?![^/?#]*:)){AFTER_SCHEME}", 'a URI reference, such as "/shop"'),
    "dataschema": (SCHEME + AFTER_SCHEME, "a URI with a scheme"),
    "datacontenttype": (rf"{TOKEN}/{TOKEN}( *; *{TOKEN}=({TOKEN}|{QUOTED}))*( *;)?", "a media type"),
}
PLANE_ENDS = "".join(chr(plane << 16 | end) for plane in range(17) for end in (0xFFFE, 0xFFFF))
CODES = {
    "INVALID_ATTRIBUTES": Code.INVALID_ARGUMENT,
    "TOO_LARGE": Code.INVALID_ARGUMENT,
    "TIME_OUT_OF_WINDOW": Code.OUT_OF_RANGE,
}


class Limits(TypedDict, total=False):
    """Your Weir's limits on events, where they differ from the defaults. Times are in seconds."""

    event_bytes: int
    attribute_name_bytes: int
    attribute_value_bytes: int
    extensions: int
    time_ahead: float
    time_behind: float


DEFAULT_LIMITS: Limits = {
    "event_bytes": 2**20,
    "attribute_name_bytes": 40,
    "attribute_value_bytes": 4096,
    "extensions": 64,
    "time_ahead": DAY,
    "time_behind": 90 * DAY,
}


def attributes_of(event: CloudEvent) -> dict[str, str]:
    """Returns every attribute in its canonical text."""
    texts = {"specversion": event.spec_version, "id": event.id, "source": event.source, "type": event.type}
    for name, each in event.attributes.items():
        match value := each.attr and each.attr.value:
            case bool():
                texts[name] = str(value).lower()
            case bytes():
                texts[name] = b64encode(value).decode()
            case Timestamp():
                texts[name] = value.to_json().strip('"')
            case _:
                texts[name] = str(value)
    return texts


def rejection_of(event: CloudEvent) -> WeirError | None:
    """Returns the error with which Weir would reject the event."""
    if not (violations := list(violations_of(event))):
        return None
    error = WeirError(" ".join(each.description for each in violations))
    error.code, error.reason, error.violations = CODES[violations[0].reason], violations[0].reason, violations
    return error


def violations_of(event: CloudEvent, limits: Limits = DEFAULT_LIMITS) -> Iterator[Violation]:
    attributes = attributes_of(event)
    for name, value in attributes.items():
        field = f"event.attributes.{name}" if name in event.attributes else f"event.{name.replace('spec', 'spec_')}"
        if problem := problem_of(name, value):
            yield Violation(field, f"{name!r} {problem}.", "INVALID_ATTRIBUTES")
        if len(value.encode()) > (limit := MAX_BYTES.get(name, limits["attribute_value_bytes"])):
            yield Violation(field, f"{name!r} may have {limit} bytes.", "TOO_LARGE")
        if len(name) > (limit := limits["attribute_name_bytes"]):
            yield Violation(field, f"The name {name!r} may have {limit} bytes.", "TOO_LARGE")
    if len(event.to_binary()) > (limit := limits["event_bytes"]):
        yield Violation("event", f"An event may have {limit} bytes.", "TOO_LARGE")
    if len(attributes.keys() - CORE) > (limit := limits["extensions"]):
        yield Violation("event", f"An event may have {limit} extensions.", "TOO_LARGE")
    ahead, behind = limits["time_ahead"], limits["time_behind"]
    if not -ahead <= time.time() - Timestamp.from_json(f'"{attributes["time"]}"').seconds <= behind:
        window = f"time may be {behind / DAY:g} days old, or {ahead / 3600:g} hours ahead."
        yield Violation("event.attributes.time", window, "TIME_OUT_OF_WINDOW")


def problem_of(name: str, value: str) -> str | None:
    if not re.fullmatch("[a-z0-9]+", name):
        return "is not a valid name: use only lower-case letters and digits"
    if not value and (name in CORE or name == "weiridempotencykey"):
        return "may not be empty"
    if re.search(rf"[\x00-\x1f\x7f-\x9f\ufdd0-\ufdef{PLANE_ENDS}]", value):
        return "may not contain control characters or Unicode noncharacters"
    if name in FORMATS and not re.fullmatch(FORMATS[name][0], value, re.ASCII):
        return f"must be {FORMATS[name][1]}"
    return None


def as_received(message: CloudEvent) -> Event:
    """Returns the event as a handler would get it."""
    name = f"events/{quote(message.source, safe='')}:{quote(message.id, safe='')}"
    event, texts = to_event(pb.Event(name=name, cloud_event=message)), attributes_of(message)
    # The time of an event with a copied key is text.
    if event.time is None and "time" in texts:
        event = replace(event, time=to_datetime(Timestamp.from_json(f'"{texts["time"]}"')))
    return replace(event, extensions={name: texts[name] for name in event.extensions})
