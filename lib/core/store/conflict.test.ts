import { expect, test } from "vitest";

import { toErased } from "../erasures/erased.ts";
import { type CloudEvent, type StoredEvent } from "../event.ts";
import { deriveKey } from "../idempotency-key.ts";
import { extensionOf } from "../sources/kept.ts";
import { isConflict } from "./conflict.ts";

type Sketch = Partial<Omit<CloudEvent, "extensions">> & {
  readonly ext?: Readonly<Record<string, string>>;
  readonly principal?: string;
  readonly isErased?: boolean;
  readonly hasCopiedKey?: true;
  readonly payload?: string;
};

function eventOf({
  ext = {},
  principal = "alice",
  isErased,
  hasCopiedKey,
  ...attributes
}: Sketch): StoredEvent {
  const stored = {
    event: {
      id: "1",
      source: "/shop",
      type: "paid",
      subject: "order",
      time: undefined,
      datacontenttype: "application/json",
      dataschema: undefined,
      data: undefined,
      extensions: new Map(Object.entries(ext)),
      ...attributes,
    },
    acceptTime: 0,
    ...(hasCopiedKey && { hasCopiedKey }),
    principal,
    traceParent: undefined,
    traceState: undefined,
    position: { topic: "events", partition: 0, offset: 0n },
  };
  return isErased ? toErased(stored, 1) : stored;
}

const KEYED = { ext: { weiridempotencykey: "k" } };
const DERIVED = { ext: { weiridempotencykey: deriveKey("paid", "order", "1"), user: "ann" } };
const derivedWith = (ext: Sketch["ext"]): Sketch => ({ ext: { ...DERIVED.ext, ...ext } });
const LATER = { time: { text: "", seconds: 5, nanos: 0 } };
const REPLAYED = derivedWith({
  weiridempotencykey: `${DERIVED.ext.weiridempotencykey}-conflict-95cc351159f72c24`,
});
const provided = (type: string): Sketch => ({ source: "/sources/in", principal: "sources/in", type });
const [GITHUB, STRIPE] = [provided("github.push"), provided("stripe.charge.succeeded")];
const query = (providerquery: string): Sketch => ({ ext: { providerquery } });
const header = (name: string, value: string): Sketch => ({
  ext: { providerheaders: name, [extensionOf(name)]: value },
});

test.each<[repeat: string, conflict: boolean, first: Sketch, change: Sketch]>([
  [
    "another trace context",
    false,
    { ext: { traceparent: "a" } },
    { ext: { traceparent: "b", tracestate: "c" } },
  ],
  ["another extension", true, {}, { ext: { region: "eu" } }],
  ["another idempotency key", true, KEYED, { ext: { weiridempotencykey: "other" } }],
  [
    "the key and other attributes",
    false,
    KEYED,
    { id: "2", dataschema: "urn:a", ext: { ...KEYED.ext, a: "b" } },
  ],
  ["the key and another type", true, KEYED, { type: "refunded" }],
  ["the key and another subject", true, KEYED, { subject: "invoice" }],
  ["the key and another payload", true, KEYED, { payload: "other" }],
  ["the key and another tenant", true, KEYED, { ext: { ...KEYED.ext, tenant: "b" } }],
  ["a derived key and another time", false, DERIVED, LATER],
  ["a copied key and another time", true, DERIVED, { ...LATER, hasCopiedKey: true }],
  ["a copied key and the same time", false, { ...DERIVED, ...LATER }, { hasCopiedKey: true }],
  ["the copied key of a replay and another time", true, REPLAYED, { ...LATER, hasCopiedKey: true }],
  ["no key instead of a derived one", false, DERIVED, { ext: { user: "ann" } }],
  ["no key instead of a derived one, and another extension", true, DERIVED, { ext: { user: "bob" } }],
  ["no key instead of a chosen one", true, KEYED, { ext: {} }],
  ["a derived key and another trace", false, DERIVED, derivedWith({ traceparent: "b", tracestate: "c" })],
  [
    "a derived key and another cause",
    false,
    DERIVED,
    derivedWith({ causationid: "b", weircausationsource: "/c", correlationid: "d" }),
  ],
  ["a derived key and no media type for JSON", false, DERIVED, { datacontenttype: undefined }],
  ["a derived key and the id of a replay", false, DERIVED, { id: "1-conflict-95cc351159f72c24" }],
  ["a derived key and another extension", true, DERIVED, derivedWith({ user: "bob" })],
  ["a derived key and a partition key", true, DERIVED, derivedWith({ partitionkey: "p" })],
  ["a derived key and another id", true, DERIVED, { id: "2" }],
  ["a derived key and another schema", true, DERIVED, { dataschema: "urn:a" }],
  ["a derived key and another media type", true, DERIVED, { datacontenttype: "text/plain" }],
  ["the tenant of an erased event", false, { isErased: true }, { isErased: false, type: "a", payload: "b" }],
  [
    "another tenant than an erased event",
    true,
    { isErased: true, ext: { tenant: "a" } },
    { ext: { tenant: "b" } },
  ],
  ["no content left", false, {}, { isErased: true, payload: "none" }],
  [
    "other headers from a provider",
    false,
    GITHUB,
    { datacontenttype: "text/json", ext: { githubhookid: "2" } },
  ],
  ["another kept header", true, { ...GITHUB, ...header("X-Shop-Id", "a") }, header("X-Shop-Id", "b")],
  [
    "a kept header in another case",
    false,
    { ...GITHUB, ...header("X-Shop-Id", "a") },
    header("x-shop-id", "a"),
  ],
  ["a kept header that counts retries", false, GITHUB, header("X-Slack-Retry-Num", "1")],
  ["another kept query", true, { ...GITHUB, ...query("shop=a") }, query("shop=b")],
  ["a kept query that the first from Stripe lacks", true, STRIPE, query("shop=b")],
  [
    "a query in another order and spelling",
    false,
    { ...GITHUB, ...query("a=x+y&b=@") },
    query("b=%40&a=x%20y"),
  ],
  ["a parameter's values in another order", true, { ...GITHUB, ...query("a=1&a=2") }, query("a=2&a=1")],
  ["an escaped separator in the query", true, { ...GITHUB, ...query("a=1&b=2") }, query("a=1%26b=2")],
  ["other bytes in a query that is not UTF-8", true, { ...GITHUB, ...query("a=%E4") }, query("a=%F6")],
  ["JSON's default charset", false, {}, { datacontenttype: "application/json; charset=UTF-8" }],
  ["no media type for JSON", false, {}, { datacontenttype: undefined }],
  ["another JSON media type", true, {}, { datacontenttype: "application/merge-patch+json" }],
  ["another body from GitHub", true, GITHUB, { payload: "other" }],
  ["another body from Stripe", false, STRIPE, { payload: "other" }],
  ["another body from Paddle", false, provided("paddle.transaction.paid"), { payload: "other" }],
  ["another type from Stripe", true, STRIPE, { type: "stripe.charge.failed" }],
  ["another body and principal than Stripe's", true, STRIPE, { principal: "alice", payload: "other" }],
  ["another body from a publisher of Stripe's types", true, { type: STRIPE.type! }, { payload: "other" }],
])("a repeat with %s is a conflict: %s", (_, conflict, first, change) => {
  const isSamePayload = change.payload === undefined;
  expect(isConflict(eventOf(first), eventOf({ ...first, ...change }), isSamePayload)).toBe(conflict);
});
