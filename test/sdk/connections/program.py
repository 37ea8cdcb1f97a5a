"""Usage: python program.py SOURCE SUBSCRIPTION blocking|async

Does what program.ts does. The blocking program has no tail, because the test runs the README's beside it.
"""

import asyncio
import math
import os
import sys
from concurrent.futures import ThreadPoolExecutor

import weir
from connectrpc.errors import ConnectError
from protobuf import Oneof
from weir.gen.weir.v1.tail_connect import TailServiceClient
from weir.gen.weir.v1.tail_pb import TailEventsRequest

source, subscription, kind = sys.argv[1:]
arguments = os.environ["WEIR_URL"], os.environ["WEIR_TOKEN"]
# Concurrent calls leave several idle connections.
BURST = [{"source": "/other", "type": "t"}] * 6


def say(line):
    os.write(1, f"{line}\n".encode())


def blocking():
    client, threads = weir.Client(*arguments), ThreadPoolExecutor(10)
    threads.submit(client.consume, subscription, lambda event, _: say(f"consumed {event.id}"))
    for id in map(str.strip, sys.stdin):
        if id.startswith("burst"):
            list(threads.map(client.publish, BURST))
        client.publish({"source": source, "type": "t", "id": id})
        say(f"published {id}")


async def publish(client):
    while id := (await asyncio.to_thread(sys.stdin.readline)).strip():
        if id.startswith("burst"):
            await asyncio.gather(*map(client.publish, BURST))
        await client.publish({"source": source, "type": "t", "id": id})
        say(f"published {id}")


async def tail(client):
    request = TailEventsRequest(filter=f'source = "{source}"')
    while True:
        try:
            async for response in client.service(TailServiceClient, timeout=math.inf).tail_events(request):
                say(response.to_json())
                request.start = Oneof("cursor", response.message.value.cursor)
        except ConnectError as error:
            say(error.code)
            await asyncio.sleep(1)


async def handle(event, _):
    say(f"consumed {event.id}")


async def main():
    client = weir.AsyncClient(*arguments)
    await asyncio.gather(publish(client), tail(client), client.consume(subscription, handle))


blocking() if kind == "blocking" else asyncio.run(main())
