import { expect, test } from "vitest";
import { silentLogger } from "#runtime/log.ts";
import { createLinkBase } from "./link-base.ts";

test.each<[string, Record<string, string>, string, boolean]>([
  ["http://127.0.0.1:8080", {}, "http://127.0.0.1:8080", false],
  ["https://a.example", {}, "https://a.example", false],
  ["http://a.example", {}, "http://a.example", true],
  ["http://127.0.0.1:8080", { "x-forwarded-host": "b.example" }, "http://127.0.0.1:8080", true],
  ["http://a.example", { "x-forwarded-proto": "https, http" }, "https://a.example", true],
  ["http://a.example", { forwarded: "for=192.0.2.1;proto=https" }, "https://a.example", true],
  ["https://a.example", { "x-forwarded-proto": "http" }, "https://a.example", true],
])("a call to %s with %j gets links to %s, unless there is a public URL", (origin, headers, url, warns) => {
  const call = { url: `${origin}/service/method`, requestHeader: new Headers(headers) };
  const base = createLinkBase(undefined, silentLogger)(call);
  expect([base.url, base.warning !== undefined]).toEqual([url, warns]);
  expect(createLinkBase("https://c.example", silentLogger)(call)).toEqual({ url: "https://c.example" });
});
