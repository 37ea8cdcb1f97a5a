"""The errors of the real database libraries, as a consumer logs them, puts them on a span and reports them."""

import asyncio
import linecache
import re
import traceback
from collections.abc import Callable
from contextlib import closing
from functools import partial
from typing import Any

import asyncpg
import django.db
import psycopg
import psycopg2
import pytest
import sqlalchemy
from conftest import Consuming, until
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from sqlalchemy.ext.asyncio import create_async_engine
from test_consume import subscribe
from test_inbox import URL
from test_orms import django_database, url_for
from test_tracing import exporter  # noqa: F401

import weir
from weir._deliveries.results import describe
from weir._redaction import redacted

ADA = 'Ada - "Countess"\nLovelace'
NUMBER = "98765432109"
TABLE = "create temp table people (name text unique, nick text check (nick = ''), age int, id uuid, tags jsonb)"
# The column, its value, and what the error must still say with one driver or another.
FAILURES = [
    ("name", ADA, "violates unique constraint"),
    ("nick", ADA, "violates check constraint"),
    ("age", ADA, "invalid input|is of type integer"),
    ("age", NUMBER, "out of range|invalid input|is of type integer"),
    ("id", ADA, "invalid input|is of type uuid"),
    ("tags", ADA, "invalid input|is of type jsonb"),
    ("nothing", ADA, "does not exist"),
]
INSERT = "insert into people ({}) values ({placeholder}), ({placeholder})"


def with_dbapi(connect: Callable[[str], Any], column: str, value: str) -> None:
    with closing(connect(URL)) as connection:
        connection.cursor().execute(TABLE)
        connection.cursor().execute(INSERT.format(column, placeholder="%s"), [value, value])


def with_django(column: str, value: str) -> None:
    with django_database() as alias, django.db.connections[alias].cursor() as cursor:
        cursor.execute(TABLE)
        cursor.execute(INSERT.format(column, placeholder="%s"), [value, value])


def insert(connection: sqlalchemy.Connection, column: str, value: str) -> None:
    connection.exec_driver_sql(TABLE)
    connection.execute(sqlalchemy.text(INSERT.format(column, placeholder=":value")), {"value": value})


def with_sqlalchemy(driver: str, column: str, value: str) -> None:
    with sqlalchemy.create_engine(url_for(driver), poolclass=sqlalchemy.NullPool).connect() as connection:
        insert(connection, column, value)


async def with_async_sqlalchemy(column: str, value: str) -> None:
    async with create_async_engine(url_for("asyncpg"), poolclass=sqlalchemy.NullPool).connect() as connection:
        await connection.run_sync(insert, column, value)


async def with_asyncpg(column: str, value: str) -> None:
    async with asyncpg.create_pool(URL, min_size=1) as pool, pool.acquire() as connection:
        await connection.execute(TABLE)
        await connection.execute(INSERT.format(column, placeholder="$1"), value)


LIBRARIES: dict[str, Callable[[str, str], None]] = {
    "psycopg": partial(with_dbapi, psycopg.connect),
    "psycopg2": partial(with_dbapi, psycopg2.connect),
    "asyncpg": lambda *case: asyncio.run(with_asyncpg(*case)),
    "Django": with_django,
    "SQLAlchemy on psycopg": partial(with_sqlalchemy, "psycopg"),
    "SQLAlchemy on psycopg2": partial(with_sqlalchemy, "psycopg2"),
    "SQLAlchemy on asyncpg": lambda *case: asyncio.run(with_async_sqlalchemy(*case)),
}


def values_in(text: str) -> list[str]:
    return re.findall(f"Ada\\b|Countess|Lovelace|{NUMBER}", text)


def formatted(error: BaseException) -> str:
    # Otherwise, the source lines of asyncpg's Cython frames depend on what has been formatted before.
    linecache.clearcache()
    return "".join(traceback.format_exception(error))


@pytest.mark.parametrize("library", LIBRARIES)
def test_a_traceback_keeps_the_reason_and_the_frames_but_no_value(library: str) -> None:
    for column, value, reason in FAILURES:
        with pytest.raises(Exception, match=reason) as raised:
            LIBRARIES[library](column, value)
        original = formatted(raised.value)
        wrapper = RuntimeError(f"Could not bill: {raised.value}")
        wrapper.__context__ = raised.value
        wrapper.add_note(repr(raised.value))
        for error in (raised.value, ExceptionGroup("Several failed", [KeyError("other"), wrapper])):
            shown = formatted(redacted(error))
            for text in (shown, describe(error)):
                assert values_in(text) == [], text
                assert re.search(reason, text)
                assert f"{raised.type.__module__}.{raised.type.__name__}: " in text
            outline = r'File ".*|The above exception.*|During handling.*'
            assert re.findall(outline, shown) == re.findall(outline, formatted(error))
        assert formatted(raised.value) == original


def shown_texts(error: BaseException) -> list[str]:
    return [formatted(redacted(error)), describe(error), describe(RuntimeError(repr(error)))]


@pytest.mark.parametrize(
    ("sql", "value", "reason"),
    [
        ("select 1 where 'a' in %s", (ADA, "b"), "syntax error"),
        ("select 1 where 'a' in %s", f"\\{ADA}", "syntax error"),
        ("select 1 where 1 in %s", int(NUMBER), "syntax error"),
        ("select %s order from", ADA, 'syntax error at or near "from"'),
        ("select (%s,)", ADA, 'syntax error at or near ")"'),
        ("select %s::tsquery", ADA, "syntax error in tsquery"),
        ("select %s::tsvector", f"'{ADA}", "syntax error in tsvector"),
        ("select %s::jsonpath", f"$ {NUMBER}", "syntax error"),
        ("select parse_ident(%s)", ADA, "not a valid identifier"),
        ("select to_date(%s, 'YYYY')", "Ada", 'invalid value for "YYYY"'),
        ("select now() at time zone %s", ADA, "time zone not recognized"),
    ],
)
def test_a_parser_quotes_a_keyword_but_no_value(sql: str, value: Any, reason: str) -> None:  # noqa: ANN401
    with (
        django_database() as alias,
        django.db.connections[alias].cursor() as cursor,
        pytest.raises(django.db.Error) as raised,
    ):
        cursor.execute(sql, [value])
    assert values_in(str(raised.value))
    for text in shown_texts(raised.value):
        assert values_in(text) == [], text
        assert reason in text


@pytest.mark.parametrize(
    ("kind", "reason"),
    [
        (sqlalchemy.Enum("paid", name="state", validate_strings=True), "not among the defined enum values"),
        (sqlalchemy.Boolean(), "Not a boolean value"),
    ],
)
def test_a_type_of_sqlalchemy_quotes_no_value(kind: sqlalchemy.types.TypeEngine[Any], reason: str) -> None:
    engine = sqlalchemy.create_engine(url_for("psycopg"), poolclass=sqlalchemy.NullPool)
    with engine.connect() as connection, pytest.raises(sqlalchemy.exc.StatementError) as raised:
        connection.execute(sqlalchemy.select(sqlalchemy.literal(f"{ADA}' {NUMBER}", kind)))
    for text in shown_texts(raised.value):
        assert values_in(text) == [], text
        assert reason in text


def test_an_error_without_query_values_is_logged_as_it_is() -> None:
    class BrokenError(Exception):
        def __str__(self) -> str:
            raise ValueError

    error = KeyError('No customer "Ada"\nDETAIL: none')
    error.__context__ = BrokenError()
    error.__context__.__context__ = error
    assert redacted(error) is error


def test_a_consumer_logs_and_traces_no_value_but_on_error_gets_the_original(
    client: weir.Client,
    consuming: Consuming,
    source: str,
    exporter: InMemorySpanExporter,  # noqa: F811
    caplog: pytest.LogCaptureFixture,
) -> None:
    def handle(_event: weir.Event, _delivery: weir.Delivery) -> None:
        with_sqlalchemy("psycopg", "name", ADA)

    errors = list[BaseException]()

    def on_error(error: BaseException, _delivery: weir.Delivery) -> None:
        errors.append(error)
        raise error

    for options, message in (({}, "The handler failed"), ({"on_error": on_error}, "on_error failed")):
        with consuming(subscribe(client, f"{source}-{len(options)}", "a"), handle, **options):
            until(lambda: message in caplog.text)  # noqa: B023
    exceptions = [dict(event.attributes or {}) for span in exporter.get_finished_spans() for event in span.events]
    assert {each["exception.type"] for each in exceptions} == {"sqlalchemy.exc.IntegrityError"}
    for text in (caplog.text, str(exceptions)):
        assert values_in(text) == []
        assert "in handle" in text
        assert "psycopg.errors.UniqueViolation: duplicate key" in text
    assert isinstance(errors[0], sqlalchemy.exc.IntegrityError)
    assert values_in(str(errors[0]))
