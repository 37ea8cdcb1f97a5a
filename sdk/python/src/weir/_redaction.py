"""Keeps the values of a query, which can be personal data, out of logs, spans and the errors that Weir records."""

import re

# A value can contain anything, so each match runs to the end of the driver's message. SQLAlchemy adds the SQL there.
REST = r".*?(?=\n\[SQL: |\Z)"
# In the repr of an error, a line break is an escape sequence.
NEW_LINE = r"(?:\n|\\n)"
# PostgreSQL ends a message with one of these, a colon and the value.
BEFORE_VALUE = (
    r"invalid input (?:syntax|value) for [^:\n]+|malformed \w+ literal|out of range| in ts(?:query|vector)"
    r'|invalid cidr value|in "macaddr8?" value|not a valid identifier|invalid size'
)
# A keyword, name, operator or placeholder of SQL. In a JSON path, those can be part of a parameter.
HARMLESS_TOKEN = r"""(?:[A-Za-z_]\w*|[^\w\s'"]+|\$\d+)"(?! of jsonpath)"""
NOT_IN_ENUM = "is not among the defined enum values"
# What a pattern's first group matches is kept.
QUERY_VALUES = [
    re.compile(pattern, re.DOTALL)
    for pattern in (
        # SQLAlchemy lists the parameters last.
        rf"(){NEW_LINE}\[parameters: .*",
        # These fields of PostgreSQL quote rows, parameters, and SQL into which psycopg has put the parameters.
        # The detail of a deadlock names only processes and locks.
        rf"(){NEW_LINE}(?:DETAIL:  (?!Process \d)|CONTEXT:  |QUERY:  |LINE \d+: ){REST}",
        # PostgreSQL and asyncpg quote a value that does not fit its type.
        rf'({BEFORE_VALUE}): "{REST}',
        r'(invalid value|time zone) ".*"(?= for "| not recognized)',
        r'()"[^"]*" (?=is out of range for type )',
        rf"(invalid input for query argument \$\d+){REST}",
        r"(invalid UUID) '.*",
        # Django and psycopg2 put the parameters into the SQL, so a syntax error can quote one.
        rf'() at or near "(?!{HARMLESS_TOKEN}){REST}',
        # SQLAlchemy's own types quote a value that they refuse.
        rf"\A([^']*)'.*' (?={NOT_IN_ENUM})",
        rf"(Not a boolean value): {REST}",
    )
]


def without_query_values(text: str) -> str:
    for pattern in QUERY_VALUES:
        text = pattern.sub(r"\1", text)
    return text


def redacted(error: BaseException) -> BaseException:
    """Returns the error itself, unless its traceback would show the values of a query.

    In that case it returns a copy of the error and its causes, with the same class names and frames but without the
    values. The original stays unchanged, because `on_error` and the application can still hold it.
    """
    chain, seen = [error], {id(error)}
    for each in chain:
        for linked in (shown_cause(each), *(each.exceptions if isinstance(each, BaseExceptionGroup) else ())):
            if linked is not None and id(linked) not in seen:
                seen.add(id(linked))
                chain.append(linked)
    if all(without_query_values(text) == text for each in chain for text in texts_of(each)):
        return error

    copies: dict[int, BaseException] = {}

    def copy_of(original: BaseException) -> BaseException:
        if id(original) not in copies:
            message, *notes = map(without_query_values, texts_of(original))
            members = [[*map(copy_of, original.exceptions)]] if isinstance(original, BaseExceptionGroup) else []
            copies[id(original)] = lookalike(type(original))(message, *members).with_traceback(original.__traceback__)
            for note in notes:
                copies[id(original)].add_note(note)
        return copies[id(original)]

    for each in chain:
        if (cause := shown_cause(each)) is not None:
            setattr(copy_of(each), "__cause__" if cause is each.__cause__ else "__context__", copy_of(cause))
    return copy_of(error)


def shown_cause(error: BaseException) -> BaseException | None:
    """The cause that a traceback would show, unless it is the KeyError of SQLAlchemy's Enum, which is only a value."""
    cause = error.__cause__ if error.__suppress_context__ else error.__context__
    return None if isinstance(cause, KeyError) and NOT_IN_ENUM in texts_of(error)[0] else cause


def texts_of(error: BaseException) -> list[str]:
    """The error's message, and then its notes."""
    try:
        message = error.message if isinstance(error, BaseExceptionGroup) else str(error)
        return [message, *map(str, getattr(error, "__notes__", ()))]
    except Exception:  # noqa: BLE001
        return ["<exception str() failed>"]


def lookalike(original: type) -> type[BaseException]:
    """A class with the same name. A library's own class would build its message from the values again."""
    base = BaseExceptionGroup if issubclass(original, BaseExceptionGroup) else Exception
    return type(original.__name__, (base,), {"__module__": original.__module__, "__qualname__": original.__qualname__})
