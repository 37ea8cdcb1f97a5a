"""Like handlers-task.ts, for the inbox with psycopg. It reads its options and then each turn as a line of JSON."""

import json
import sys
import threading
import time
from typing import Any

import psycopg_pool
import weir


def take(subscription: str, events: int) -> dict[str, float]:
    stop, times, cpu_before = threading.Event(), list[float](), time.process_time()
    untimed = events // 4

    def handle(event: weir.Event, delivery: weir.InboxDelivery[Any]) -> None:
        delivery.tx.execute("insert into invoice (event_id) values (%s)", [event.id])
        times.append(time.perf_counter())
        if len(times) > untimed + events:
            stop.set()

    client.consume(subscription, handle, inbox=weir.create_inbox(pool, name=subscription), stop=stop)
    per_second = events / (times[untimed + events] - times[untimed])
    return {"perSecond": per_second, "handled": len(times), "cpuSeconds": time.process_time() - cpu_before}


options = json.loads(sys.stdin.readline())
client = weir.Client(options["baseUrl"], options["token"])
with psycopg_pool.ConnectionPool(options["databaseUrl"], min_size=10, kwargs={"connect_timeout": 5}) as pool:
    for turn in map(json.loads, sys.stdin):
        print(json.dumps(take(turn["subscription"], turn["events"])), flush=True)
