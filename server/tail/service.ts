import { type ServiceImpl } from "@connectrpc/connect";
import { type StoredLog } from "#core/store/log.ts";
import { type TailService } from "#gen/weir/v1/tail_pb.ts";
import { type ServerContext } from "../context.ts";
import { abortErrorOf } from "../http/deadlines.ts";
import { onAbort } from "../rpc/call.ts";
import { toReadError } from "../rpc/read-errors.ts";
import { wantsJson } from "../search/service.ts";
import { workOf } from "../tenants/work.ts";
import { createCursorOf, type CursorOf } from "./cursors.ts";
import { tailMessages } from "./messages.ts";
import { type TailReader } from "./reader.ts";
import { tailCapacityReached } from "./errors.ts";
import { readTailRequest } from "./request.ts";
import { createOpenTail } from "./moved-log.ts";
import { createCatchUp } from "./catch-up.ts";
import { createSharedCounter, createSharedSemaphore } from "../tenants/shares.ts";

/** How long a tail waits for a read permit before it checks whether a heartbeat is due. */
const PERMIT_WAIT_MS = 500;
const ADVICE = "Request fewer events, or narrow the filter with a more selective condition.";

/**
 * Implements weir.v1.TailService with the shared reader for new events and the database for older ones.
 *
 * @param primary the same as `store`, unless that reads a replica.
 */
export function createTailService(
  server: Pick<ServerContext, "config" | "persist" | "schema" | "telemetry" | "viewerOf">,
  reader: TailReader,
  store: StoredLog,
  primary: Pick<StoredLog, "logProgress">,
): ServiceImpl<typeof TailService> {
  const { config, persist, schema, telemetry, viewerOf } = server;
  const { streams, reads } = config.tail;
  const { topic } = persist;
  const semaphore = createSharedSemaphore(
    { concurrency: reads, queue: streams, waitMs: PERMIT_WAIT_MS },
    config.tenants.tenantsOnly,
  );
  const slots = createSharedCounter(streams, config.tenants.tenantsOnly);
  const plainCursorOf = createCursorOf(topic);
  const options = { ...persist, store, schema, reader, reads, semaphore, telemetry };
  const catchUp = createCatchUp(options);
  const openTail = createOpenTail(options, primary);
  return {
    async *tailEvents(request, context) {
      const viewer = await viewerOf(context);
      const cursorOf: CursorOf = (position) => viewer.encrypt(plainCursorOf(position));
      const parts = { ...options, catchUp, cursorOf, work: workOf(context) };
      const query = readTailRequest(request, { topic, now: Date.now(), viewer });
      const { signal, responseHeader } = context;
      if (!slots.add(viewer.share, 1)) throw tailCapacityReached(streams, viewer.share, "WEIR_TAIL_STREAMS");
      using following = new DisposableStack();
      following.defer(() => void slots.add(viewer.share, -1));
      following.use(reader.follow());
      // `using` is not enough: if the client is gone, the generator may never be resumed.
      onAbort(signal, () => following[Symbol.dispose]());
      // Prevent caching and proxy buffering.
      responseHeader.set("cache-control", "no-store");
      responseHeader.set("x-accel-buffering", "no");
      try {
        const withoutData = request.withPreview ? "preview" : "summary";
        const form = !query.withData ? withoutData : wantsJson(context) ? "json" : "data";
        const { cursor, earlier, from } = await openTail(parts, { ...query, form }, signal);
        await reader.checkVersion();
        yield { message: { case: "opened", value: { cursor } } };
        yield* earlier;
        yield* tailMessages(parts, { ...query, from, form }, signal);
      } catch (cause) {
        if (signal.aborted) throw abortErrorOf(signal);
        throw toReadError(cause, schema, ADVICE) ?? cause;
      }
    },
  };
}
