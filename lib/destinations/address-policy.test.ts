import { describe, expect, it } from "vitest";

import { createAddressPolicy } from "./address-policy.ts";

// These are table rows for a pure function. Nothing here connects to anything.

const strict = createAddressPolicy([]);
const words = (text: string) => text.trim().split(/\s+/);

describe("by default", () => {
  it.each(
    words(`0.0.0.0 10.1.2.3 100.64.0.1 100.127.255.255 127.0.0.1 169.254.0.1 172.16.0.1 172.31.255.255 192.0.0.1 192.0.2.1
      192.88.99.1 192.168.0.1 198.19.0.1 198.51.100.1 203.0.113.1 224.0.0.1 255.255.255.255 :: ::1 ::ffff:127.0.0.1
      ::ffff:8.8.8.8 64:ff9b::10.0.0.1 64:ff9b:1::1 100::1 100:0:0:1::1 100:0:0:1:ffff:ffff:ffff:ffff
      2001::1 2001:db8::1 2002::1 3fff::1 5f00::1 fd00::1 fe80::1%eth0 ff02::1`),
  )("%s is blocked", (address) => {
    expect(strict.checkAddress(address, "https:")).toContain("WEIR_WEBHOOK_ALLOWED_NETWORKS");
  });

  it.each(words("8.8.8.8 100.128.0.1 172.32.0.1 2606:4700::1 64:ff9b::8.8.8.8"))(
    "%s is allowed, over https only",
    (address) => {
      expect(strict.checkAddress(address, "https:")).toBeUndefined();
      expect(strict.checkAddress(address, "http:")).toContain("must use https");
    },
  );

  it.each([
    ["http://example.com/", "must use https"],
    ["https://user:hunter2@example.com/", "credentials"],
    ["example.com/hook", "full URL"],
    ["https:example.com", "full URL"],
    ["ftp://example.com/", "full URL"],
    ["https://example.com/a\r\nb", "control character"],
    ["https://example.com/\ud800", "Percent-encode it"],
    [`https://example.com/${"a".repeat(2_048)}`, "longer than"],
    ...words("127.1 2130706433 0x7f.0.0.1 [::1] [::ffff:7f00:1] localhost app.localhost.").map((host) => [
      `https://${host}/`,
      "special-purpose",
    ]),
  ])("the URL %s is rejected", (url, reason) => {
    expect(strict.checkUrl(url)).toContain(reason);
    expect(strict.checkUrl(url)).not.toContain("hunter2");
  });

  it("a public https URL is accepted", () => {
    expect(strict.checkUrl("https://example.com:8443/hook?a=b")).toBeUndefined();
  });
});

it("an allowed network opens only its own addresses, for http too", () => {
  const policy = createAddressPolicy(["10.1.0.0/16", "127.0.0.0/8"]);
  const isAllowed = (url: string) => policy.checkUrl(url) === undefined;
  expect(["http://10.1.2.3/", "http://localhost:3000/"].map(isAllowed)).toEqual([true, true]);
  expect(["https://10.2.0.1/", "http://8.8.8.8/", "http://[::1]/"].map(isAllowed)).toEqual([
    false,
    false,
    false,
  ]);
});
