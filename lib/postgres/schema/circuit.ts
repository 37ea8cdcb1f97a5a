import { MAX_CLOCK_SKEW_MS } from "#core/deliveries/circuit.ts";

// The `Circuit` in a row `queue`, which may have none. Every argument and result is SQL, and times are milliseconds since 1970.

/** Whether only probes are sent. */
export const IS_CIRCUIT_OPEN = "((queue.circuit ->> 'state' <> 'CLOSED') is true)";

const NOW = "date_part('epoch', statement_timestamp()) * 1000";

/** When a wait ends, or 0 if there is none. It applies the rule of `withoutStaleWaits`. */
export function waitEnd(field: "holdUntil" | "retriesHeldUntil", now: string = NOW): string {
  return `case when (queue.circuit ->> 'heldAt')::float8 > ${now} + ${MAX_CLOCK_SKEW_MS} then 0
    else coalesce((queue.circuit ->> '${field}')::float8, 0) end`;
}

/** Whether the endpoint has asked for a wait that lasts beyond `time`. */
export function isThrottled(time: string = NOW): string {
  return `(not ${IS_CIRCUIT_OPEN} and ${waitEnd("holdUntil")} > ${time})`;
}
