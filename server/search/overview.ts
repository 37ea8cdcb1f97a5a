import { type ServiceImpl } from "@connectrpc/connect";
import { timeIs } from "#core/filter/time-bounds.ts";
import { type Filter } from "#core/filter/tree.ts";
import { floorMicros } from "#core/encoding/timestamp.ts";
import { type EventSearch, MAX_BUCKETS, type TopValues } from "#core/store/search.ts";
import { ALL_EVENTS } from "#core/tenants/visibility.ts";
import { HOUR_MICROS } from "#core/time-units.ts";
import { type GetOverviewRequest, type OverviewService } from "#gen/weir/v1/overview_pb.ts";
import { invalidField } from "../rpc/errors.ts";
import { createRequestFields } from "../rpc/fields/fields.ts";
import { createReadRunner, type ReadsOptions } from "./reads.ts";
import { toHistogramMessage } from "./summary-mappers.ts";
import { fromMicros, toDuration, toEventMessage } from "../rpc/mappers.ts";

/** Dependencies of OverviewService. */
export interface OverviewServiceOptions extends ReadsOptions {
  readonly store: EventSearch;
}

const DEFAULT_HOURS = 24;
const MAX_HOURS = 400 * 24;
/** The possible histogram intervals, in hours. */
const INTERVALS: readonly number[] = [1, 3, 6, 12, 24, 7 * 24, 30 * 24];
const VALUES = 20;
const ALERTS = 20;
/** The severity range of ERROR. Events at or above it are alerts. */
const ERROR = { kind: "severity", low: 17, high: 20 } as const;

/** Implements weir.v1.OverviewService. */
export function createOverviewService(options: OverviewServiceOptions): ServiceImpl<typeof OverviewService> {
  const { store } = options;
  const runRead = createReadRunner(options);
  return {
    async getOverview(request, { signal }) {
      const now = Date.now();
      const range = readRange(request, now);
      const { firstHour, endHour } = range;
      const intervalHours = INTERVALS.find(
        (each) => Math.ceil(endHour / each) - Math.floor(firstHour / each) <= MAX_BUCKETS,
      )!;
      const advice = "Request a shorter time range.";
      const [totals, alerts] = await runRead(
        { method: "overview", share: "operator", signal, advice },
        async () => [
          await store.overview({ ...range, visibility: ALL_EVENTS, intervalHours, values: VALUES }, signal),
          await store.page(
            {
              filter: alertsOf(range),
              visibility: ALL_EVENTS,
              now,
              order: "time desc",
              after: undefined,
              size: ALERTS,
            },
            signal,
          ),
        ],
      );
      const { buckets } = totals.histogram;
      const errors = buckets.map(({ bySeverity }) =>
        [...bySeverity].reduce((sum, [from = 0, count]) => (from >= ERROR.low ? sum + count : sum), 0),
      );
      return {
        startTime: fromMicros(BigInt(firstHour) * HOUR_MICROS),
        endTime: fromMicros(BigInt(endHour) * HOUR_MICROS),
        count: BigInt(buckets.reduce((sum, { count }) => sum + count, 0)),
        errorCount: BigInt(errors.reduce((sum, count) => sum + count, 0)),
        histogram: toHistogramMessage(totals.histogram),
        types: toValueMessages(totals.types),
        sources: toValueMessages(totals.sources),
        otherTypesCount: BigInt(totals.types.untracked),
        otherSourcesCount: BigInt(totals.sources.untracked),
        alerts: alerts.events.map((event) => toEventMessage(event)),
        ...(totals.stalenessMs !== undefined && { staleness: toDuration(totals.stalenessMs) }),
      };
    },
  };
}

/** Whole hours since 1970. */
interface HourRange {
  readonly firstHour: number;
  /** Exclusive. */
  readonly endHour: number;
}

/** @throws ConnectError listing every violation in the request. */
function readRange({ startTime, endTime }: GetOverviewRequest, now: number): HourRange {
  const fields = createRequestFields();
  const [start, end] = [fields.time("start_time", startTime), fields.time("end_time", endTime)];
  fields.throwIfInvalid();
  const endHour = -floorHour(-(end ?? BigInt(now) * 1_000n));
  const firstHour = start === undefined ? endHour - DEFAULT_HOURS : floorHour(start);
  if (endHour <= firstHour || endHour - firstHour > MAX_HOURS) {
    const description =
      endHour <= firstHour
        ? "The time range is empty: start_time must be before end_time, which defaults to now."
        : `The time range is ${Math.ceil((endHour - firstHour) / 24)} days long; the limit is 400 days.`;
    throw invalidField("start_time", "INVALID_REQUEST", description);
  }
  return { firstHour, endHour };
}

/** Converts microseconds since 1970 to hours, rounding down. */
function floorHour(micros: bigint): number {
  return Number(floorMicros(micros, HOUR_MICROS) / HOUR_MICROS);
}

function alertsOf({ firstHour, endHour }: HourRange): Filter {
  return {
    kind: "and",
    of: [
      { kind: "compare", field: { kind: "severity" }, op: ">=", value: ERROR },
      timeIs(">=", BigInt(firstHour) * HOUR_MICROS),
      timeIs("<", BigInt(endHour) * HOUR_MICROS),
    ],
  };
}

function toValueMessages({ values }: TopValues) {
  return values.map(({ value, count }) => ({ value, count: BigInt(count) }));
}
