"""Handlers as users write them, the careless ones included. handlers.ts has the same ones."""

import itertools
import json
from functools import partial

import weir
from work import Item, result_of


def create_handlers(work, consumer):
    """Returns the handlers of `consume` and those of `consume_batch`, each by name."""
    runtime, one, requests = work.runtime, work.do, itertools.count()

    async def error_of(coroutine):
        try:
            await coroutine
        except Exception as error:
            return error

    async def one_obeying_signal(item):
        await work.suffer_fault(item)
        if not item.delivery.lease_lost.is_set():
            await one(item)

    def only(*types):
        async def handle(item):
            assert item.event.type in types, "This is the wrong handler."
            await one(item)

        return handle

    async def loop(items):
        for item in items:
            await one(item)

    async def loop_obeying_signal(items):
        for item in items:
            if item.delivery.lease_lost.is_set():
                break
            await one(item)

    async def bulk_behind_rate_limit(items):
        # Its API refuses every other request.
        if next(requests) % 2 == 0:
            raise weir.PostponeDelivery(delay=1, whole_batch=True)
        await work.do(*items)

    async def spawn_each(items):
        return [runtime.spawn(one(item)) for item in items]

    async def spawn_nested(items):
        return [[each] for each in await spawn_each(items)]

    async def list_of_errors(items):
        return [error for item in items if (error := await error_of(one(item)))]

    async def batch_item_failures(items):
        return {"batchItemFailures": [{"itemIdentifier": item.event.id} for item in items if await error_of(one(item))]}

    async def rows_with_status(items):
        await loop(items)
        return [{"status": "rejected"}, {"id": 7, "status": "rejected", "reason": "No credit", "error": "E17"}]

    async def fail_by_name(items):
        for item in items:
            if error := await error_of(one(item)):
                item.delivery.fail(error)

    async def fail_by_name_and_throw(items):
        for item in items:
            if error := await error_of(one(item)):
                item.delivery.fail(error)
                raise RuntimeError("The rest was not tried.")

    async def mark(items, commits_after_error):
        """Marks the events in a transaction of its own, and returns the error of their work."""
        tx = await runtime.connect(work.url)

        def record(cause, effect):
            text = "select weir.record_event(%s, %s, extensions => %s::jsonb)"
            return tx.execute(text, (effect["type"], effect["source"], json.dumps(weir.cause_extensions(cause))))

        try:
            events = await runtime.mark_all_handled(tx, consumer, [item.event for item in items])
            error = await error_of(loop(Item(event, tx=tx, record=partial(record, event)) for event in events))
            await result_of(tx.commit() if error is None or commits_after_error else tx.rollback())
            return error
        finally:
            await result_of(tx.close())

    return {
        "one": one,
        "oneReturningError": lambda item: error_of(one(item)),
        "oneObeyingSignal": one_obeying_signal,
        "byType": {"placed": only("placed"), "paid": only("paid")},
        "byTypeOrAny": {"placed": only("placed"), "*": only("paid", "lost")},
    }, {
        "loop": loop,
        "loopObeyingSignal": loop_obeying_signal,
        "bulk": lambda items: work.do(*items),
        "bulkReturningError": lambda items: error_of(work.do(*items)),
        "bulkBehindRateLimit": bulk_behind_rate_limit,
        "map": spawn_each,
        "nestedMap": spawn_nested,
        "all": lambda items: runtime.gather(map(one, items)),
        "allSettled": lambda items: runtime.gather(map(one, items), return_exceptions=True),
        "listOfErrors": list_of_errors,
        "batchItemFailures": batch_item_failures,
        "rowsWithStatus": rows_with_status,
        "failByName": fail_by_name,
        "failByNameAndThrow": fail_by_name_and_throw,
        "markAndReturnError": partial(mark, commits_after_error=True),
        "markAndRollBack": partial(mark, commits_after_error=False),
    }
