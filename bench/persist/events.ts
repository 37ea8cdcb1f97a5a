import { encodedSize } from "#core/cloudevents/encoded-size.ts";
import { type CloudEvent, type StoredEvent } from "#core/event.ts";
import { parseTimestamp } from "#core/encoding/timestamp.ts";

import { createOrder } from "../aggregate/order-events.ts";
import { createRandom } from "../support/random.ts";
import { createGithubPayload } from "./github.ts";

/** The size of an event, encoded as a protobuf CloudEvent. */
const EVENT_BYTES = 600;
/** How densely the events' times follow each other. */
export const EVENTS_PER_SECOND = 500;

/** The types of the events. */
export const TYPES: readonly string[] = ["created", "paid", "packed", "shipped", "returned"].map(
  (last) => `com.acme.order.${last}`,
);
const FIRST_NAMES = "Ada Alan Grace Linus Edsger Barbara Donald Margaret Dennis Radia Frances Niklaus".split(
  " ",
);
const LAST_NAMES = "Lovelace Turing Hopper Knuth Liskov Hamilton Ritchie Perlman Allen Wirth".split(" ");
const HEX_DIGITS = "0123456789abcdef";
const COUNTRIES = ["DE", "FR", "GB", "US", "NL"];
const WORDS =
  "please ring the bell twice and leave it at the door parcel arrived late customer moved refund gift urgent fragile call before delivery weekend morning evening office garden neighbour".split(
    " ",
  );

/** The number of Kafka partitions that the events are spread over. */
export const LOG_PARTITIONS: number = 12;

/** What events carry: an order that fills each to this many bytes, an order with lines, or a payload like GitHub's. */
export type Payloads = number | "lines" | "github";

/**
 * Creates a shop's events with unique ids, in time order.
 *
 * @param first the number of events already created, so that consecutive calls form one history.
 * @param began when that history begins, in milliseconds since 1970.
 */
export function createEvents(
  first: number,
  count: number,
  began: number = Date.UTC(2026, 10, 1),
  payloads: Payloads = EVENT_BYTES,
): readonly StoredEvent[] {
  const random = createRandom(first + 1);
  const pick = <T>(from: readonly T[]): T => from[random(from.length)]!;
  function hex(digits: number): string {
    let text = "";
    while (text.length < digits) text += HEX_DIGITS[random(HEX_DIGITS.length)];
    return text;
  }
  const uuid = (): string => `${hex(8)}-${hex(4)}-4${hex(3)}-a${hex(3)}-${hex(12)}`;
  const encoder = new TextEncoder();
  return Array.from({ length: count }, (_, index) => {
    const at = first + index;
    const time = began + Math.floor((at * 1_000) / EVENTS_PER_SECOND) + random(100);
    const payload = {
      orderId: uuid(),
      customer: { id: `c-${random(50_000)}`, name: `${pick(FIRST_NAMES)} ${pick(LAST_NAMES)}` },
      amount: random(100_000) / 100,
      currency: pick(["EUR", "USD", "GBP"]),
      status: pick(["open", "paid", "failed"]),
      items: 1 + random(5),
      express: random(2) === 0,
      weight: random(20_000),
      shipTo: { country: pick(COUNTRIES), zip: String(10_000 + random(80_000)) },
      note: Array.from({ length: 8 }, () => pick(WORDS)).join(" "),
      signature: "",
    };
    const make = (): CloudEvent => ({
      id: uuid(),
      source: `/acme/shops/${random(40)}`,
      type: pick(TYPES),
      subject: `customers/${payload.customer.id}`,
      time: parseTimestamp(new Date(time).toISOString()),
      datacontenttype: "application/json",
      dataschema: undefined,
      extensions: new Map([
        ["severitytext", pick(["INFO", "INFO", "WARN", "ERROR"])],
        ["tenant", `t${random(20)}`],
      ]),
      data: { bytes: encoder.encode(JSON.stringify(payload)), protoType: undefined },
    });
    const event = make();
    let data: unknown;
    if (payloads === "github") data = createGithubPayload(random, time);
    else if (payloads === "lines") data = createOrder(random);
    else data = { ...payload, signature: hex(payloads - encodedSize(event)) };
    return {
      event: { ...event, data: { bytes: encoder.encode(JSON.stringify(data)), protoType: undefined } },
      acceptTime: time + 20,
      principal: "shop",
      traceParent: undefined,
      traceState: undefined,
      position: {
        topic: "weir.events.v1",
        partition: at % LOG_PARTITIONS,
        offset: BigInt(Math.floor(at / LOG_PARTITIONS)),
      },
    };
  });
}
