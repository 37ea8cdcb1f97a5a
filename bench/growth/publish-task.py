"""Reads its options and then each turn as a line of JSON, and answers with the milliseconds of CPU time per publish."""

import json
import sys
import time

import weir

CALLS = 10


def line(number: int) -> dict[str, object]:
    return {"sku": f"sku-{number:06}", "quantity": 2, "price": 19.99, "tags": ["new", "sale"], "gift": False}


def publish(kilobytes: int, dumps_first: bool) -> float:
    data = {"lines": [line(number) for number in range(kilobytes * 1000 // len(dumps(line(0))))]}
    before = time.process_time()
    for _ in range(CALLS):
        payload = dumps(data) if dumps_first else data
        client.publish({"source": "/shop", "type": "order", "datacontenttype": "application/json", "data": payload})
    return (time.process_time() - before) * 1000 / CALLS


def dumps(data: object) -> str:
    return json.dumps(data, separators=(",", ":"))


options = json.loads(sys.stdin.readline())
client = weir.Client(options["baseUrl"], options["token"])
for turn in map(json.loads, sys.stdin):
    print(publish(turn["kilobytes"], turn["dumpsFirst"]), flush=True)
