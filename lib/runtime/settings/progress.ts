import { duration, integer } from "./schemas.ts";
import { defineGroup } from "./setting.ts";

/** How a server follows storage progress. Times are in milliseconds. */
export const PROGRESS = defineGroup({
  title: "Server: storage progress",
  settings: {
    pollMs: {
      name: "WEIR_PROGRESS_POLL",
      advanced: true,
      schema: duration("50ms", "1m"),
      default: "1s",
      unit: "duration",
      description:
        "How often to poll the checkpoints while a client is waiting and no notification arrives. A notification triggers a poll immediately.",
    },
    waits: {
      name: "WEIR_PROGRESS_WAITS",
      advanced: true,
      schema: integer(0, 1_000_000),
      default: "10000",
      unit: "events",
      description:
        "How many events may be waiting for a stage (wait_for) at once. Further events are reported as accepted without waiting.",
    },
    nameWaits: {
      name: "WEIR_PROGRESS_NAME_WAITS",
      advanced: true,
      schema: integer(0, 100_000),
      default: "1000",
      unit: "calls",
      description: "How many WaitForEvent calls may be waiting at once. Further calls fail with UNAVAILABLE.",
    },
  },
});
