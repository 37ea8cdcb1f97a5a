import { create } from "@bufbuild/protobuf";
import { createContextValues, type HandlerContext } from "@connectrpc/connect";
import { expect, test, vi } from "vitest";

import { Stage } from "#gen/weir/v1/event_pb.ts";
import { CreateEventRequestSchema } from "#gen/weir/v1/ingest_pb.ts";

import { createIngest, type IngestOptions } from "./service.ts";

test.each([
  [30_000, 29_750],
  [400, 300],
])(
  "with %i ms left, a receipt waits %i ms, so that it arrives before the deadline",
  async (left, timeoutMs) => {
    const position = { topic: "events", partition: 0, offset: 0n };
    const acceptance = { event: { source: "/a", id: "1" }, partitionKey: "/a", position, acceptTime: 0 };
    const wait = vi.fn<IngestOptions["stored"]["wait"]>().mockResolvedValue([undefined]);
    const admission = { admit: () => Promise.resolve({ ok: true, acceptance }) };
    const { service } = createIngest({ admission, stored: { wait } } as unknown as IngestOptions);
    const { signal } = new AbortController();
    const context = {
      values: createContextValues(),
      requestHeader: new Headers(),
      signal,
      timeoutMs: () => left,
    };
    const request = create(CreateEventRequestSchema, { waitFor: Stage.STORED });
    await service.createEvent(request, context as unknown as HandlerContext);
    expect(wait).toHaveBeenCalledExactlyOnceWith([{ ...position, acceptTime: 0, event: acceptance.event }], {
      timeoutMs,
      signal,
    });
  },
);
