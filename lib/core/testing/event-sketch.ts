import { type CloudEvent, type StoredEvent } from "../event.ts";
import { parseTimestamp } from "../encoding/timestamp.ts";
import { encodeUtf8 } from "../encoding/utf8.ts";
import { createEvaluator } from "../filter/evaluate.ts";
import { examine } from "../filter/examine.ts";
import { parseFilter } from "../filter/parse.ts";
import { type Filter } from "../filter/tree.ts";

// Fixtures for the filter evaluator's tests.

/** The value of `now` in filters. */
export const NOW: number = Date.UTC(2026, 10, 30, 12);

/** Overrides for a default event. `data` may be text or bytes. */
export interface Sketch extends Partial<Omit<CloudEvent, "data" | "time" | "extensions">> {
  readonly time?: string;
  readonly extensions?: Readonly<Record<string, string>>;
  readonly data?: string | Uint8Array;
  readonly protoType?: string;
}

/** Builds an event received a minute before {@link NOW}, at an offset too large for a double. */
export function stored({ data, time, extensions = {}, protoType, ...attributes }: Sketch): StoredEvent {
  return {
    event: {
      id: "a-1",
      source: "/billing/eu",
      type: "com.acme.order.paid",
      subject: undefined,
      dataschema: undefined,
      datacontenttype: undefined,
      ...attributes,
      time: time === undefined ? undefined : parseTimestamp(time),
      extensions: new Map(Object.entries(extensions)),
      data:
        data === undefined
          ? undefined
          : { bytes: typeof data === "string" ? encodeUtf8(data) : data, protoType },
    },
    acceptTime: NOW - 60_000,
    principal: "alice",
    traceParent: undefined,
    traceState: undefined,
    position: { topic: "weir.events.v1", partition: 3, offset: 9_007_199_254_740_993n },
  };
}

/** Parses a filter, and throws if it is invalid. */
export function filterOf(text: string): Filter | undefined {
  const parsed = parseFilter(text);
  if (!parsed.ok) throw new Error(`${text}: ${parsed.violations[0].description}`);
  return parsed.value;
}

/** Whether the event matches at {@link NOW}. `terms` stands in for the terms stored in its row. */
export const matches = (text: string, event: Sketch, terms?: readonly number[]): boolean =>
  createEvaluator(filterOf(text))(examine(stored(event), terms), NOW);
