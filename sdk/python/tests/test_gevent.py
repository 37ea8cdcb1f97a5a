"""gevent patches a whole process, so each test runs gevent_app.py."""

import subprocess
import sys
from pathlib import Path

import pytest
from conftest import LIMIT
from test_consume import DELIVERED, deliveries, subscribe

import weir


def run_app(*arguments: str) -> str:
    command = [sys.executable, str(Path(__file__).with_name("gevent_app.py")), *arguments]
    process = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT)
    assert process.returncode == 0, process.stderr
    assert "Traceback" not in process.stderr
    return process.stdout


@pytest.mark.parametrize(
    "options",
    ["django", *(pytest.param(each, marks=pytest.mark.release) for each in ("django inbox", "inbox", "preloaded"))],
)
def test_a_consumer_works_and_leaves_the_other_greenlets_alone(client: weir.Client, source: str, options: str) -> None:
    name = subscribe(client, source, "a")
    assert run_app("beside_other_code", source, *options.split()) == "The handler failed\n"
    assert sorted((each.state, each.attempt_count) for each in deliveries(client, name)) == [
        *[(DELIVERED, 1)] * 5,
        (DELIVERED, 2),
    ]


def test_a_timeout_fails_only_its_attempt(client: weir.Client, source: str) -> None:
    name = subscribe(client, source, "a")
    assert run_app("timeouts", source) == "on_error failed\n"
    assert [(each.state, each.attempt_count) for each in deliveries(client, name)] == [(DELIVERED, 2)]


@pytest.mark.release
def test_an_async_consumer_stops_when_django_refuses_its_queries(client: weir.Client, source: str) -> None:
    name = subscribe(client, source, "a")
    run_app("async_client", source, "django")
    assert [each.attempt_count for each in deliveries(client, name)] == [1]
