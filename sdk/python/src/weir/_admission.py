"""Checks an event for a test client, with the rules and default limits of lib/core/cloudevents/."""

import re
import time
from base64 import b64encode
from collections.abc import Iterator
from dataclasses import replace
from urllib.parse import quote

from connectrpc.code import Code
from protobuf.wkt import Timestamp

from ._errors import Violation, WeirError
from ._event import Event, to_event
from .gen.io.cloudevents.v1.cloudevents_pb import CloudEvent
from .gen.weir.v1 import event_pb as pb

DAY = 86400
MAX_BYTES = {"id": 512, "source": 1024, "subject": 1024, "type": 256, "weiridempotencykey": 256}
CORE = {"specversion", "id", "source", "type", "time", "subject", "datacontenttype", "dataschema"}
URI = r"([\w.~:/?#\[\]@!$&'()*+,;=-]|%[\da-fA-F]{2})*"
TOKEN = r"[\w!#$%&'*+.^`{|}~-]+"
FORMATS = {
    "specversion": (r"1\.0", '"1.0"'),
    "source": (URI, "a URI reference"),
    "dataschema": (rf"[a-zA-Z][a-zA-Z\d+.-]*:{URI}", "a URI with a scheme"),
    "datacontenttype": (rf"{TOKEN}/{TOKEN} *(;.*)?", "a media type"),
}
CODES = {
    "INVALID_ATTRIBUTES": Code.INVALID_ARGUMENT,
    "TOO_LARGE": Code.INVALID_ARGUMENT,
    "TIME_OUT_OF_WINDOW": Code.OUT_OF_RANGE,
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


def violations_of(event: CloudEvent) -> Iterator[Violation]:
    attributes = attributes_of(event)
    for name, value in attributes.items():
        field = f"event.attributes.{name}" if name in event.attributes else f"event.{name.replace('spec', 'spec_')}"
        if problem := problem_of(name, value):
            yield Violation(field, f"{name!r} {problem}.", "INVALID_ATTRIBUTES")
        if len(value.encode()) > (limit := MAX_BYTES.get(name, 4096)) or len(name) > 40:
            yield Violation(field, f"{name!r} may have {limit} bytes, and its name 40.", "TOO_LARGE")
    if len(event.to_binary()) > 2**20 or len(attributes.keys() - CORE) > 64:
        yield Violation("event", "An event may have 1 MiB and 64 extensions.", "TOO_LARGE")
    if not -DAY <= time.time() - Timestamp.from_json(f'"{attributes["time"]}"').seconds <= 90 * DAY:
        yield Violation("event.attributes.time", "time may be 90 days old, or a day ahead.", "TIME_OUT_OF_WINDOW")


def problem_of(name: str, value: str) -> str | None:
    if not re.fullmatch("[a-z0-9]+", name):
        return "is not a valid name: use only lower-case letters and digits"
    if not value and (name in CORE or name == "weiridempotencykey"):
        return "may not be empty"
    if re.search(r"[\x00-\x1f\x7f-\x9f\ufdd0-\ufdef\ufffe\uffff]", value):
        return "may not contain control characters or Unicode noncharacters"
    if name in FORMATS and not re.fullmatch(FORMATS[name][0], value, re.ASCII):
        return f"must be {FORMATS[name][1]}"
    return None


def as_received(message: CloudEvent) -> Event:
    """Returns the event as a handler would get it."""
    name = f"events/{quote(message.source, safe='')}:{quote(message.id, safe='')}"
    event, texts = to_event(pb.Event(name=name, cloud_event=message)), attributes_of(message)
    return replace(event, extensions={name: texts[name] for name in event.extensions})
