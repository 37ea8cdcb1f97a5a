import { expect } from "vitest";

import { fromAttributes, type Kind } from "./events.ts";
import { type Mode, type PeerEvent } from "./peer.ts";

/**
 * The expected result of exchanging an event with an SDK. That is the same event with string attributes, except when
 * the SDK loses information or deviates from the specification.
 */
export interface Expectations {
  /** What Weir stores for an event that the SDK sent. */
  sent(mode: Mode, kind: Kind, event: PeerEvent): unknown;
  /** What the SDK reads from a message that Weir wrote. Kafka messages have a key. */
  read(mode: Mode, event: PeerEvent, key: string | undefined): unknown;
}

/** npm's cloudevents converts every time to a Date, except when reading a batch. */
export const OF_JAVASCRIPT: Expectations = {
  sent: (mode, kind, event) => {
    const expected = withTime(event, inMilliseconds);
    switch (mode) {
      case "HTTP binary":
        // httpTransport writes undefined into the request.
        if (kind === "no data") return expect.stringContaining("ERR_INVALID_ARG_TYPE");
        // It does not percent-encode (HTTP binding § 3.1.3.2), so Node.js rejects non-ASCII and Weir decodes percent
        // signs.
        if (kind === "text beyond ASCII") return expect.stringContaining("ERR_INVALID_CHAR");
        return kind === "percent signs" ? withAttributes(expected, { subject: "a/b" }) : expected;
      case "Kafka binary":
        return asText(event);
      default:
        return expected;
    }
  },
  read: (mode, event, key) => {
    if (mode === "HTTP batch JSON") return asText(event);
    if (mode === "HTTP binary") return withTime(percentEncoded(event), inMilliseconds);
    // It requires a value, although a record without one is a valid event without data.
    if (mode === "Kafka binary" && event.data === null) return "TypeError: Value is null or undefined";
    return withKey(withTime(event, inMilliseconds), key);
  },
};

/** Python's cloudevents converts every time to a datetime. */
export const OF_PYTHON: Expectations = {
  sent: (mode, kind, event) => {
    const expected = withTime(event, inMicroseconds);
    if (mode === "HTTP binary" || mode === "Kafka binary") {
      // It writes Python's "True" instead of "true" (CloudEvents 1.0.2, Type System).
      if (kind === "every attribute") return withAttributes(expected, { flag: "True" });
    }
    // It cannot write a record without a value.
    if (mode === "Kafka binary" && event.data === null) return { ...expected, data: NOTHING };
    return expected;
  },
  read: (_mode, event, key) => withKey(withTime(event, inMicroseconds), key),
};

/** Go's sdk-go converts every time to UTC. */
export const OF_GO: Expectations = {
  sent: (mode, kind, event) => {
    const expected = withTime(event, inUtc);
    if (mode === "HTTP binary") {
      // It does not percent-encode (HTTP binding § 3.1.3.2), so Weir rejects non-ASCII and decodes percent signs.
      if (kind === "text beyond ASCII") return "rejected: INVALID_ATTRIBUTES";
      if (kind === "percent signs") return withAttributes(expected, { subject: "a/b" });
    }
    // It writes empty binary_data.
    if (mode.endsWith("protobuf") && event.data === null) return { ...expected, data: NOTHING };
    return expected;
  },
  read: (mode, event) => {
    if (mode === "HTTP binary") return withTime(percentEncoded(event), inUtc);
    const expected = withTime(event, inUtc);
    // It treats text_data with a JSON type as a string that still needs JSON encoding.
    if (mode === "HTTP structured protobuf" && event.data !== null && "json" in event.data)
      return { ...expected, data: { json: JSON.stringify(event.data.json) } };
    return expected;
  },
};

const NOTHING = { base64: "" };

function asText({ attributes, data }: PeerEvent): PeerEvent {
  return { attributes: fromAttributes(Object.entries(attributes)), data };
}

function withAttributes({ attributes, data }: PeerEvent, others: PeerEvent["attributes"]): PeerEvent {
  return { attributes: { ...attributes, ...others }, data };
}

/**
 * What an SDK sees if it does not decode ce- headers: spaces, quotes, % and non-ASCII stay encoded (HTTP binding §
 * 3.1.3.2).
 */
function percentEncoded({ attributes, data }: PeerEvent): PeerEvent {
  const encoded = Object.entries(attributes).map(([name, value]) => [
    name,
    String(value).replace(/[ "%]|[^ -~]/gu, encodeURIComponent),
  ]);
  return { attributes: Object.fromEntries(encoded) as PeerEvent["attributes"], data };
}

/** Some SDKs copy the record key into partitionkey, although the binding only maps the other way (§ 3.1). */
function withKey(event: PeerEvent, key: string | undefined): PeerEvent {
  return key === undefined ? event : withAttributes(event, { partitionkey: key });
}

function withTime(event: PeerEvent, written: (time: string) => string): PeerEvent {
  return withAttributes(asText(event), { time: written(String(event.attributes["time"])) });
}

function inMilliseconds(time: string): string {
  return new Date(time).toISOString();
}

/** Formats with six fractional digits or none. */
function inMicroseconds(time: string): string {
  return time.replace(/\.(\d+)/, (_, digits: string) =>
    /[1-9]/.test(digits) ? `.${digits.padEnd(6, "0")}` : "",
  );
}

/** Formats in UTC without trailing zeros. */
function inUtc(time: string): string {
  const digits = /\.(\d*[1-9])/.exec(time)?.[1];
  const fraction = digits === undefined ? "" : `.${digits}`;
  return new Date(time).toISOString().replace(/\.\d+Z$/, `${fraction}Z`);
}
