"""The driver of the Python SDK. driver.ts describes its input and output. Its argument is a key of RUNTIMES."""

import asyncio
import json
import os
import sys
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from handlers import create_handlers
from work import Asyncio, Asyncpg, Blocking, Item, Work, result_of, run_blocking

RUNTIMES = {"asyncpg": Asyncpg, "asyncio": Asyncio, "blocking": Blocking}
if sys.argv[1] not in RUNTIMES:
    from orms import RUNTIMES
runtime = RUNTIMES[sys.argv[1]]()
is_blocking = isinstance(runtime, Blocking)
consumers, output_lock = {}, threading.Lock()


def write(subscription, kind, **fields):
    with output_lock:
        print(json.dumps({"subscription": subscription, "kind": kind, **fields}), flush=True)


def as_handler(handle):
    """Makes an ordinary function for the blocking client, and an async one for the other."""

    async def handle_async(*arguments):
        return await handle(*arguments)

    return (lambda *arguments: run_blocking(handle(*arguments))) if is_blocking else handle_async


def to_options(options):
    """Spells the table's options as Python does, with times in seconds."""
    names = {"concurrency": "concurrency", "maxSize": "max_size", "maxLeaseMs": "max_lease", "maxWaitMs": "max_wait"}
    names["stopTimeoutMs"] = "stop_timeout"
    return {names[key]: value / 1000 if key.endswith("Ms") else value for key, value in options.items()}


async def start(subscription, consumer):
    client, has_inbox = runtime.Client(consumer["baseUrl"], consumer["token"]), consumer.get("inbox", False)
    pool = await runtime.open_pool(consumer["databaseUrl"], consumer.get("poolSize", 10)) if has_inbox else None
    work, stop = Work(runtime, consumer, pool, partial(write, subscription)), runtime.Event()

    def on_error(error, delivery):
        # Reading lease_lost here must not count as the handler's reading it.
        work.write("error", text=f"{error!r} (lost: {delivery.lease_lost.is_set()})")

    def note_call(events, deliveries, tx=None):
        pairs = list(zip(events, deliveries, strict=True))
        work.write("call", events=[(event.id, delivery.attempt) for event, delivery in pairs])
        return [Item(event, delivery, tx, delivery.record if has_inbox else None) for event, delivery in pairs]

    def adapt(handle):
        return as_handler(lambda event, it: handle(*note_call([event], [it], it.tx if has_inbox else None)))

    options = {**to_options(consumer.get("options", {})), "stop": stop, "on_error": on_error}
    singles, batches = create_handlers(work, subscription)
    if batch := batches.get(consumer["handler"]):
        handler = as_handler(lambda *arguments: batch(note_call(*arguments)))
        consume = partial(client.consume_batch, subscription, handler, **{"max_wait": 0, **options})
    else:
        one = singles[consumer["handler"]]
        handler = {key: adapt(each) for key, each in one.items()} if isinstance(one, dict) else adapt(one)
        consume = partial(client.consume, subscription, handler, **options)

    def run(name, consume):
        inbox = runtime.create_inbox(pool, name) if has_inbox else None
        return exit_on_error(asyncio.to_thread(consume, inbox=inbox) if is_blocking else consume(inbox=inbox))

    hang = as_handler(lambda *_: work.hang())
    ended = asyncio.gather(
        *(run(subscription, consume) for _ in range(consumer.get("consumers", 1))),
        *(run(name, partial(client.consume, name, hang, stop=stop)) for name in consumer.get("neighbours", ())),
    )
    consumers[subscription] = work, stop, ended


async def obey(request):
    subscription = request["subscription"]
    work, stop, ended = consumers.get(subscription, (None, None, None))
    match request["command"]:
        case "start":
            await start(subscription, request)
        case "stop":
            stop.set()
            await ended
        case "stopAndEndHangs":
            stop.set()
            work.hangs_end.set()
            await ended
        case "endHangs":
            work.hangs_end.set()
        case "repair":
            work.repair()
        case "close" if work.pool is not None:
            await runtime.close_pool(work.pool)
    write(subscription, "reply")


async def exit_on_error(awaitable):
    try:
        await awaitable
    except Exception:
        traceback.print_exc()
        os._exit(1)


async def main():
    # Each blocking consumer takes a thread.
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(256))
    async with asyncio.TaskGroup() as commands:
        while line := await asyncio.to_thread(sys.stdin.readline):
            commands.create_task(exit_on_error(obey(json.loads(line))))
        os._exit(0)


asyncio.run(main())
