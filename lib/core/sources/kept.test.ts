import { describe, expect, it } from "vitest";

import { decodeUtf8, encodeUtf8 } from "../encoding/utf8.ts";
import { type InboundFormat } from "../signatures/formats.ts";
import { PROVIDERS } from "../signatures/providers.ts";
import { createEncoder, type WebhookContent } from "../subscriptions/webhook-content.ts";
import { createFinder, readRequest } from "./event.ts";
import { keptQueryOf, withQuery } from "./kept.ts";

const BODY = '{"specversion": "1.0",  "id": "inner"}';

interface Case {
  readonly kept?: Partial<InboundFormat>;
  readonly headers?: Readonly<Record<string, string>>;
  readonly query?: string;
  readonly principal?: string;
  readonly webhook?: Partial<Parameters<typeof createEncoder>[0]>;
}

/** What a webhook sends for a request to a source. */
function forwarded({
  kept,
  headers = {},
  query = "",
  principal = "sources/shop",
  webhook,
}: Case): WebhookContent {
  const source = { id: "shop", tenant: null, inbound: { ...PROVIDERS.custom.inbound, ...kept } };
  const request = { header: (name: string) => headers[name.toLowerCase()], query, body: encodeUtf8(BODY) };
  const parts = { ...request, find: createFinder(request), keptQuery: keptQueryOf(source.inbound, query) };
  const read = readRequest(source, parts, () => "hash");
  const encoder = createEncoder({ format: "binary", ...webhook });
  const content = encoder.ok && encoder.value({ event: read.event, principal });
  if (!content || !content.ok) throw new Error("The request was not encoded.");
  return content.value;
}

function addedHeaders(given: Case): unknown {
  return Object.fromEntries(forwarded(given).headers.filter(([name]) => !name.startsWith("ce-")));
}

describe.each(["application/cloudevents+json; charset=utf-8", "application/cloudevents-batch+json"])(
  "a body of the type %s",
  (type) => {
    const headers = { "content-type": type };

    it("is forwarded as it came", () => {
      const content = forwarded({ headers });
      expect([content.headers, decodeUtf8(content.body)]).toEqual([[["content-type", type]], BODY]);
    });

    it.each(["alice", "sources/other"])("is wrapped if %s published it", (principal) => {
      expect(JSON.parse(decodeUtf8(forwarded({ headers, principal }).body)!)).toMatchObject({
        id: "sha256:hash",
      });
    });
  },
);

describe("kept headers", () => {
  const kept = { keptHeaders: ["X-Rate", "X-Shop", "X-Long", "X-Absent"], keptQuery: ["shop"] };
  const headers = { "x-rate": "50% off", "x-shop": "7", "x-long": "x".repeat(513), "x-other": "1" };

  it("are forwarded as they came, unless they are too long", () => {
    expect(addedHeaders({ kept, headers })).toEqual({ "X-Rate": "50% off", "X-Shop": "7" });
  });

  it("give way to the webhook's own", () => {
    const webhook = { headerNames: ["x-rate"], eventHeaders: { "x-SHOP": "${type}" } };
    expect(addedHeaders({ kept, headers, webhook })).toEqual({ "x-SHOP": "shop.unknown" });
  });

  it("and the query are not forwarded for a publisher, nor in another format", () => {
    for (const other of [{ principal: "alice" }, { webhook: { format: "json" } }] as const) {
      const content = forwarded({ kept, headers, query: "shop=7", ...other });
      expect([content.query, content.headers.filter(([name]) => name.startsWith("X-"))]).toEqual([
        undefined,
        [],
      ]);
    }
  });
});

it.each([
  ["shopify", { "X-Shopify-Test": "true", "X-Shopify-Order-Id": "7", "X-Shopify-Product-Id": "8" }],
  ["github", { "X-GitHub-Enterprise-Host": "git.example.com", "X-GitHub-Enterprise-Version": "3.20.1" }],
  ["square", { "Square-Subscription-Id": "wbhk_1", "Square-Retry-Number": "1" }],
] as const)("%s's own headers are forwarded", (provider, own) => {
  const headers = Object.fromEntries(
    Object.entries<string>(own).map(([name, value]) => [name.toLowerCase(), value]),
  );
  expect(addedHeaders({ kept: PROVIDERS[provider].inbound, headers })).toEqual(own);
});

it("a provider's header that the source also lists is forwarded once", () => {
  const kept = { ...PROVIDERS.shopify.inbound, keptHeaders: ["x-shopify-test"] };
  const { headers } = forwarded({ kept, headers: { "x-shopify-test": "true" } });
  expect(headers.filter(([name]) => /^x-/i.test(name))).toEqual([["x-shopify-test", "true"]]);
});

it.each([
  [[], "shop=7", "/in", "/in"],
  [["shop"], "a=1&shop=7&shops=2&sh%6Fp=a+b%26&shop", "/in", "/in?shop=7&sh%6Fp=a+b%26&shop"],
  [["shop", "key"], "k%65y=theirs&shop=7", "/in?key=own", "/in?key=own&shop=7"],
  ["all", "b=%7e&a=1,2&b=", "/in", "/in?b=%7e&a=1,2&b="],
  ["all", "a='x#y", "/in#top", "/in?a=%27x%23y"],
] as const)("a source that keeps %j of ?%s forwards to %s as %s", (keptQuery, query, path, expected) => {
  const { query: kept } = forwarded({ kept: { keptQuery }, query });
  expect(withQuery(`https://example.com${path}`, kept)).toBe(`https://example.com${expected}`);
});
