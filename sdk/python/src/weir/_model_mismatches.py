"""Judges the values of a pydantic model that lack the type of their field, such as an unvalidated default.

pydantic warns of such a value, and dumps it whole. That is harmless for `tags: set[str] = []`, but a database row in
place of a `User` would be sent with all its columns. The warnings are only text, with the names of types, so this
module looks each value up in the model's dump.
"""

import re
from collections import defaultdict, deque
from collections.abc import Iterator, Mapping, Set
from typing import NamedTuple, TypeAliasType, get_args

WARNING_START = "PydanticSerializationUnexpectedValue("
# After WARNING_START, a warning has one of these forms. The second is that of URLs.
#
#   Expected `set[str]` - serialized value may not be as expected [field_name='tags', input_value=[], input_type=list])
#   Expected `<class 'pydantic.networks.AnyUrl'>` but got `<class 'str'>` with value ...
#
# Each pattern must match the whole warning, because the quoted value can contain any text.
WARNING_FORMS = (
    re.compile(
        r"Expected `(?P<expected>.+?)` - [^[]*\[(?:field_name='(?P<field>\w+)')?.*=(?P<actual>\w+)\]\)\s*", re.S
    ),
    re.compile(r"Expected `<class '(?P<expected>[\w.]+)'>` but got `<class '(?:\w+\.)*(?P<actual>\w+)'>`.*", re.S),
)
EXPECTED_ARRAY = re.compile(r"(list|tuple|set|frozenset|deque)\[")
EXPECTED_MAPPING = re.compile(r"([a-z-]*dict|counter)\[")
# These types are harmless by their name alone. Looking them up could fail, because the dump's values include neither a
# dictionary's keys nor the result of a serializer that runs only for JSON.
SCALAR_NAMES = {"str", "int", "float", "bool", "Decimal", "UUID", "date", "datetime"}
COLLECTIONS = (Mapping, list, tuple, Set, deque)


class Mismatch(NamedTuple):
    field: str | None
    """The name of the innermost field, if pydantic gives it."""
    actual: str
    """The name of the value's type."""


class Place(NamedTuple):
    keys: tuple[object, ...]
    value: object


def find_harmful_mismatch(model: object, warnings: str, dump: object) -> str | None:
    """Describes a mismatch that could send more than the model's fields, without quoting its value, or returns None.

    `dump` is the model's dump in Python mode, without aliases.
    """
    # A union warns once for each of its members.
    expected_types = defaultdict[Mismatch, list[str]](list)
    for warning in warnings.split(WARNING_START)[1:] or [warnings]:
        match = next(filter(None, (form.fullmatch(warning) for form in WARNING_FORMS)), None)
        if match is None:
            return "a value differs from its field's type"
        expected_types[Mismatch(match.groupdict().get("field"), match["actual"])].append(match["expected"])

    places = list(places_in(dump))
    # The dump that warned has used up the iterator, so a second one would lack its items.
    has_iterator = any(isinstance(place.value, Iterator) for place in places)
    for mismatch, expected in expected_types.items():
        if has_iterator or not is_harmless(mismatch, expected, places, type(model)):
            where = "a field" if mismatch.field is None else f"the field {mismatch.field!r}"
            return f"{where} has {mismatch.actual} in place of {' or '.join(dict.fromkeys(expected))}"
    return None


def is_harmless(mismatch: Mismatch, expected: list[str], places: list[Place], model_class: type) -> bool:
    if mismatch.actual in SCALAR_NAMES:
        return True
    # A union also warns of its own member if a value inside that member is a mismatch, which is judged separately.
    if mismatch in declared_models(model_class, None, set()):
        # If pydantic expected that very name, the value's class is another class with the same name, which is harmful.
        return mismatch.actual not in expected
    # A dump has no key for the field of a RootModel.
    is_anywhere = mismatch.field in (None, "root")
    values = [
        value
        for keys, value in places
        if type(value).__name__ == mismatch.actual and (is_anywhere or mismatch.field in keys)
    ]
    # A model or dataclass is not found, because it has become a dictionary.
    return bool(values) and all(adds_no_fields(value, expected) for value in values)


def adds_no_fields(value: object, expected: list[str]) -> bool:
    """Holds for a scalar, and for a collection in place of a similar one, unless its items have fields."""
    if not isinstance(value, COLLECTIONS):
        return True
    similar = EXPECTED_MAPPING if isinstance(value, Mapping) else EXPECTED_ARRAY
    has_fields_inside = any(keys and isinstance(item, Mapping) for keys, item in places_in(value))
    return any(map(similar.match, expected)) and not has_fields_inside


def places_in(value: object, keys: tuple[object, ...] = ()) -> Iterator[Place]:
    """Yields the value, and every value inside it."""
    yield Place(keys, value)
    if isinstance(value, COLLECTIONS):
        for key, item in value.items() if isinstance(value, Mapping) else enumerate(value):
            yield from places_in(item, (*keys, key))


def declared_models(
    annotation: object, field: str | None, seen: set[tuple[str | None, object]]
) -> Iterator[tuple[str | None, str]]:
    """For each model and pydantic dataclass in an annotation, yields the field that declares it, and its name."""
    for argument in get_args(annotation):
        yield from declared_models(argument, field, seen)
    if not isinstance(annotation, type | TypeAliasType) or (field, annotation) in seen:
        return
    seen.add((field, annotation))
    if isinstance(annotation, TypeAliasType):
        yield from declared_models(annotation.__value__, field, seen)
    elif (fields := getattr(annotation, "__pydantic_fields__", None)) is not None:
        yield field, annotation.__name__
        for name, info in fields.items():
            yield from declared_models(info.annotation, name, seen)
