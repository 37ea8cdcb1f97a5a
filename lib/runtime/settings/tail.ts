import { duration, integer, size } from "./schemas.ts";
import { defineGroup } from "./setting.ts";

/** Limits of tails. Times are in milliseconds and sizes in bytes. */
export const TAIL = defineGroup({
  title: "Server: tails",
  settings: {
    streams: {
      name: "WEIR_TAIL_STREAMS",
      advanced: true,
      schema: integer(1, 1_000_000),
      default: "5000",
      unit: "tails",
      description:
        "How many tails may be open at once. Further tails fail with UNAVAILABLE. Tails also count towards WEIR_MAX_STREAMS.",
    },
    ringBytes: {
      name: "WEIR_TAIL_RING",
      advanced: true,
      schema: size("1MiB", "16GiB"),
      default: "64MiB",
      unit: "size",
      description:
        "The size of the ring buffer of recent events that all tails share. A tail that falls behind it reads from the database. Each event counts as 4 KiB plus seven times its payload.",
    },
    reads: {
      name: "WEIR_TAIL_READS",
      advanced: true,
      schema: integer(1, 1_000),
      default: "3",
      unit: "reads",
      description:
        "How many lagging tails may read from the database at once; others wait. Each uses a connection of WEIR_READ_DATABASE_POOL.",
    },
    statementTimeoutMs: {
      name: "WEIR_TAIL_STATEMENT_TIMEOUT",
      advanced: true,
      schema: duration("100ms", "5m"),
      default: "10s",
      unit: "duration",
      description: "How long one statement of a tail, or of a call that waits for stored events, may run.",
    },
  },
});
