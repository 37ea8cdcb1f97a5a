import { duration, oneOf, text } from "./schemas.ts";
import { defineGroup } from "./setting.ts";

/** The log levels, most verbose first. */
export type LogLevel = "debug" | "info" | "warn" | "error";

/** Settings that every process reads. Times are in milliseconds. */
export const PROCESS = defineGroup({
  title: "Every process",
  settings: {
    logLevel: {
      name: "WEIR_LOG_LEVEL",
      schema: oneOf("debug", "info", "warn", "error"),
      default: "info",
      unit: "level",
      description: "The minimum level to log: debug, info, warn or error.",
    },
    logFormat: {
      name: "WEIR_LOG_FORMAT",
      schema: oneOf("auto", "json", "pretty"),
      default: "auto",
      unit: "word",
      description:
        "json: one object per line; pretty: human-readable; auto: pretty on a terminal, otherwise json.",
    },
    host: {
      name: "WEIR_HOST",
      schema: text,
      default: "127.0.0.1",
      unit: "address",
      description: "The address to listen on. Use 0.0.0.0 or :: for all interfaces.",
    },
    drainTimeoutMs: {
      name: "WEIR_DRAIN_TIMEOUT",
      schema: duration("0s", "10m"),
      default: "15s",
      unit: "duration",
      description:
        "How long a graceful shutdown waits for work in flight: requests, records being published and batches being stored.",
    },
    stopTimeoutMs: {
      name: "WEIR_STOP_TIMEOUT",
      schema: duration("1s", "15m"),
      default: "25s",
      unit: "duration",
      description:
        "How long the whole shutdown may take before the process exits with status 1. Must be longer than WEIR_DRAIN_TIMEOUT.",
    },
  },
  rules: [
    {
      keys: ["drainTimeoutMs", "stopTimeoutMs"],
      check({ drainTimeoutMs, stopTimeoutMs }, report) {
        if (drainTimeoutMs >= stopTimeoutMs) {
          report("WEIR_STOP_TIMEOUT", "must be longer than WEIR_DRAIN_TIMEOUT");
        }
      },
    },
  ],
});
