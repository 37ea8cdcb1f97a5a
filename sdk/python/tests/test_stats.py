import asyncio
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from conftest import Answer, Fault, Proxy, async_client

import weir
from weir.gen.weir.v1.search_pb import AggregateEventsResponse

type Stats = Callable[..., weir.Stats]


@pytest.fixture(params=["blocking", "async"])
def stats(request: pytest.FixtureRequest, proxy: Proxy) -> Stats:
    """The method of either client, through the proxy."""
    if request.param == "blocking":
        return proxy.client.stats
    return lambda *arguments, **options: asyncio.run(async_client(proxy.url).stats(*arguments, **options))


def stream(*messages: str) -> Fault:
    """Responds with these messages, which are given as JSON, and ends the stream without an error."""
    frames = [(0, AggregateEventsResponse.from_json(each).to_binary()) for each in messages] + [(2, b"{}")]
    body = b"".join(bytes([flags]) + len(data).to_bytes(4) + data for flags, data in frames)
    return lambda _body, _forward: Answer(200, body, {"content-type": "application/connect+proto"})


def test_it_gives_decimals_for_the_first_groups_and_for_all(stats: Stats, client: weir.Client, source: str) -> None:
    start = (datetime.now(UTC) - timedelta(days=1)).replace(hour=22, minute=0)
    payloads = [
        {"user": "ann", "ms": 1, "amount": "12345678901234567890123456789.1"},
        {"user": "ann", "ms": 2.5, "amount": 0.2},
        {"ms": 2, "amount": "n/a"},
        {"user": "bob", "ms": 0, "amount": 1},
    ]
    client.publish_all(
        {"source": source, "type": "t", "time": start + timedelta(minutes=index), "data": data}
        for index, data in enumerate(payloads)
    )
    result = stats(
        f'source = "{source}"',
        by=["data.user", "day"],
        time_zone=ZoneInfo("Asia/Tokyo"),
        sum="data.amount",
        avg="data.ms",
        percentile_of="data.ms",
        percentiles=[50, 99.9],
        distinct="data.ms",
        latest=True,
        order_by="p99.9 desc",
        limit=2,
    )
    assert (result.count, result.group_count, result.distinct, result.time_zone) == (4, 3, 4, "Asia/Tokyo")
    assert (result.sum, result.avg, result.min) == (Decimal("12345678901234567890123456790.3"), Decimal("1.375"), None)
    assert (result.complete, result.not_numbers, result.percentile_error, result.kept_since) == (False, 1, 0, None)
    ann, nobody = result.groups
    day = (start + timedelta(days=1)).date().isoformat()
    assert (ann.key, nobody.key) == (("ann", day), (None, day))
    assert ann.percentiles == {"p50": Decimal(1), "p99.9": Decimal("2.5")}
    assert ann.latest is not None
    assert ann.latest.data == payloads[1]
    alone = stats(f'source = "{source}" AND {ann.filter}')
    assert (alone.count, alone.complete, alone.sum, alone.distinct, alone.percentiles) == (2, True, None, None, {})


def test_it_joins_the_parts_of_a_result_and_drops_those_of_a_failed_attempt(stats: Stats, proxy: Proxy) -> None:
    chunk = '{"chunk": {"groups": [{"count": 3}, {"count": 2}]}}'
    result = '{"result": {"groups": [{"count": 1}], "groupCount": 9}}'
    proxy.faults["AggregateEvents"] += [stream(chunk), stream('{"progress": {}}', chunk, result)]
    assert [group.count for group in stats(limit=3).groups] == [3, 2, 1]


def test_it_says_why_a_result_is_incomplete(stats: Stats, proxy: Proxy) -> None:
    reasons = '"mayBeLost": true, "storingBehind": true, "possiblyErased": 2, "keptSince": "2026-11-01T00:00:00Z"'
    proxy.faults["AggregateEvents"] += [stream(f'{{"result": {{{reasons}, "deadLetters": true}}}}')]
    result = stats()
    assert (result.complete, result.may_be_lost, result.storing_behind) == (False, True, True)
    assert result.dead_letters
    assert (result.possibly_erased, result.kept_since) == (2, datetime(2026, 11, 1, tzinfo=UTC))


def test_a_rejected_query_is_not_sent_again(stats: Stats, proxy: Proxy) -> None:
    with pytest.raises(weir.WeirError, match="Cannot sum") as raised:
        stats(sum="amount")
    assert (raised.value.reason, len(proxy.requests["AggregateEvents"])) == ("INVALID_AGGREGATION", 1)


@pytest.mark.parametrize(
    ("option", "message"),
    [
        ({"group_by": ["type"]}, "unexpected keyword argument 'group_by'"),
        ({"by": "type"}, "by must be a list"),
        ({"sum": ["data.a"]}, "sum must be a str, not list"),
        ({"latest": "data.a"}, "latest must be True or False"),
        ({"percentiles": "95"}, "percentiles must be a list of numbers"),
        ({"percentiles": []}, "at least one rank"),
        ({"limit": 0}, "limit must be from 1"),
    ],
)
def test_it_rejects_an_option_before_the_call(client: weir.Client, option: dict[str, Any], message: str) -> None:
    with pytest.raises((TypeError, ValueError), match=message):
        client.stats(**option)
