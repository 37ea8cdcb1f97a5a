import { randomBytes } from "node:crypto";

/** A client's span, which exists only in its headers. */
export interface Caller {
  readonly traceId: string;
  readonly spanId: string;
  readonly headers: Readonly<Record<string, string>>;
}

/** Starts a new trace, which is sampled unless the flags are "00". */
export function createCaller(flags: "00" | "01" = "01"): Caller {
  const [traceId, spanId] = [randomBytes(16).toString("hex"), randomBytes(8).toString("hex")];
  return {
    traceId,
    spanId,
    headers: { traceparent: `00-${traceId}-${spanId}-${flags}`, tracestate: "vendor=opaque" },
  };
}
