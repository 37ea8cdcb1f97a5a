import { create, type MessageInitShape } from "@bufbuild/protobuf";

import { type StoredLog } from "#core/store/log.ts";
import { type LogOffsets } from "#core/tail/cursor.ts";
import { TailEventsRequestSchema } from "#gen/weir/v1/tail_pb.ts";
import { createTelemetry } from "#runtime/telemetry.ts";

import { type CatchUpOptions, createCatchUp } from "../../../server/tail/catch-up.ts";
import { createCursorOf } from "../../../server/tail/cursors.ts";
import { type OpenTail } from "../../../server/tail/moved-log.ts";
import { readTailRequest } from "../../../server/tail/request.ts";
import { createRing } from "../../../server/tail/ring.ts";
import { createSharedSemaphore } from "../../../server/tenants/shares.ts";
import { OPERATOR } from "../../../server/tenants/viewer.ts";
import { workKey } from "../../../server/tenants/work.ts";
import { silentLogger } from "../../support/logger.ts";

/** What tails need to start and to catch up, on a server that knows of the progress `end`. */
export function tailParts(
  store: StoredLog,
  source: { readonly group: string; readonly topic: string },
  end: LogOffsets,
): CatchUpOptions & Parameters<OpenTail>[0] {
  const ring = createRing(0);
  ring.begin(end);
  const shared = {
    ...source,
    store,
    reader: {
      ring,
      logs: { began: new Map<number, number>(), since: 0 },
      version: { id: "", generation: 1, skipped: [] },
    },
    semaphore: createSharedSemaphore({ concurrency: 4, queue: 4, waitMs: 30_000 }, false),
    telemetry: createTelemetry(silentLogger),
  };
  return {
    ...shared,
    schema: {} as Parameters<OpenTail>[0]["schema"],
    reads: 4,
    catchUp: createCatchUp(shared),
    cursorOf: createCursorOf(source.topic),
    work: workKey.defaultValue,
  };
}

/** Validates a request of the operator. */
export function tailQuery(
  topic: string,
  request: MessageInitShape<typeof TailEventsRequestSchema>,
): Parameters<OpenTail>[1] {
  const query = readTailRequest(create(TailEventsRequestSchema, request), {
    topic,
    now: Date.now(),
    viewer: OPERATOR,
  });
  return { ...query, form: "summary" };
}
