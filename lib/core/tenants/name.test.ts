import * as fc from "fast-check";
import { expect, test } from "vitest";

import {
  formatChildName,
  formatSubscriptionName,
  ownerOf,
  parseChildName,
  parseSubscriptionName,
  qualifiedId,
} from "../subscriptions/name.ts";
import { formatTenantName, formatTokenName, parseTenantName, parseTokenName, tenantIdIn } from "./name.ts";
import { isTenantId } from "./tenant.ts";

const PIECES = [
  ...Array.from("aA-./%2Ff *_'\"\\|é😀"),
  "e\u0301",
  "%2F",
  "%25",
  "subscriptions",
  "tenants",
  "tokens",
];
const ids = fc.string({ unit: fc.constantFrom(...PIECES), minLength: 1, maxLength: 6 }).filter(isTenantId);

test.each([
  ["Acme.eu_1:x-y", "Acme.eu_1:x-y"],
  ["auth0|123", "auth0%7C123"],
  ["mary+shop@example.com", "mary%2Bshop%40example.com"],
  ["gid://shop/1", "gid:%2F%2Fshop%2F1"],
  ["a%2Fb", "a%252Fb"],
  ["O'Brien (*)!~", "O%27Brien%20%28%2A%29%21%7E"],
  ["é😀", "%C3%A9%F0%9F%98%80"],
  ["e\u0301", "e%CC%81"],
  ["..", ".."],
  ["--", "--"],
])("the id %j has the name tenants/%s", (id, encoded) => {
  expect(formatTenantName(id)).toBe(`tenants/${encoded}`);
  expect(parseTenantName(`tenants/${encoded}`)).toEqual({ ok: true, value: id });
});

test.each(["a|b", "a b", "a/b", "é", "a%2fb", "%61", "a%3Ab", "a%", "%C3", "%C0%AF", "%2D", "-", "", "a/"])(
  "tenants/%s is no spelling of any id",
  (encoded) => {
    const name = `tenants/${encoded}`;
    expect(parseTenantName(name)).toMatchObject({ violations: [{ reason: "INVALID_NAME" }] });
    expect(parseSubscriptionName(`${name}/subscriptions/main`, "name", "a").ok).toBe(false);
    expect(parseTokenName(`${name}/tokens/1`).ok).toBe(false);
  },
);

test("an id has at most 128 bytes, whatever the length of its name", () => {
  for (const id of ["a".repeat(128), "é".repeat(64), "/".repeat(128)]) {
    expect(parseTenantName(formatTenantName(id)).ok).toBe(true);
    expect(isTenantId(`${id}a`)).toBe(false);
  }
});

test.each([
  "",
  "-",
  " a",
  "a ",
  "a\u00a0",
  "\u3000a",
  "a\0",
  "a\nb",
  "a\n",
  "a\u001b[0m",
  "a\u0085b",
  "a\u200bb",
  "a\u202eb",
  "a\u2028b",
  "\ufeffa",
  "a\ud83d",
  "m\ufffdller",
  "a\uffff",
])("%j is not an id, and its name is nobody's", (text) => {
  expect(isTenantId(text)).toBe(false);
  expect(formatTenantName(text)).not.toBe("tenants/-");
  expect(parseTenantName(formatTenantName(text)).ok).toBe(false);
});

test("every name gives back the tenant that it was made for", async () => {
  await fc.assert(
    fc.property(ids, (tenant) => {
      const id = qualifiedId(tenant, "main");
      const delivery = formatChildName("deliveries", id, 7n);
      expect([ownerOf(id), tenantIdIn(delivery)]).toEqual([tenant, tenant]);
      expect(parseSubscriptionName(formatSubscriptionName(id))).toEqual({ ok: true, value: id });
      expect(parseSubscriptionName("subscriptions/main", "name", tenant)).toEqual({ ok: true, value: id });
      expect(parseChildName("deliveries", delivery)).toMatchObject({ value: { subscription: id } });
      expect(parseTokenName(formatTokenName({ tenant, id: 7n }))).toMatchObject({ value: { tenant } });
    }),
  );
});
