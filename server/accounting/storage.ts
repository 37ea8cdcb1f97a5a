import { type MessageInitShape } from "@bufbuild/protobuf";
import { type EventReader } from "#core/store/store.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { type GetStorageResponseSchema } from "#gen/weir/admin/v1/accounting_pb.ts";
import { type Database } from "#postgres/db/pool.ts";
import { readDatabaseSize } from "#postgres/db/size.ts";
import { countKeptEvents } from "#postgres/retention/kept-events.ts";
import { fromMicros } from "../rpc/mappers.ts";

/** Implements AccountingService/GetStorage. */
export async function readStorage(
  database: Database,
  store: EventReader,
  signal: AbortSignal,
): Promise<MessageInitShape<typeof GetStorageResponseSchema>> {
  const { bytes, bytesPerEvent, oldestTime, detached } = await store.usage(signal);
  const endHour = Math.floor(Date.now() / 3_600_000) + 1;
  const lastDay = { firstHour: endHour - 24, endHour, intervalHours: 24 };
  const { histogram } = await store.overview({ ...lastDay, visibility: ALL_EVENTS, values: 1 }, signal);
  const events = histogram.buckets.reduce((sum, { count }) => sum + count, 0);
  return {
    bytes: BigInt(bytes),
    // The size of an event is overestimated while the store's statistics lag.
    bytesPerDay: BigInt(Math.min(bytes, Math.round(events * bytesPerEvent))),
    ...(oldestTime !== undefined && { oldestEventTime: fromMicros(oldestTime) }),
    detachedPartitions: detached.count,
    detachedBytes: BigInt(detached.bytes),
    heldEvents: await countKeptEvents(database, signal),
    databaseBytes: await readDatabaseSize(database, signal),
  };
}
