import { expect, test } from "vitest";

import { urlHasToken } from "./urls.ts";

test.each([
  "https://hooks.slack.com/services/T000/B000/XXXX",
  "https://chat.example.com/api/webhooks/1/aB3-dE6_gH9jK2mN5pQ8sT1v",
  "https://chat.example.com/hooks/x7k2m9q4w1e8r5t3y6u0i2o4pz",
  "https://chat.example.com/bot123:aB3-dE6_gH9jK2mN5pQ8sT1v/sendMessage",
  "https://example.com/invoke?api-version=1&sig=abc",
])("%s seems to contain a token", (url) => {
  expect(urlHasToken(url)).toBe(true);
});

test.each([
  "https://hooks.slack.com",
  "https://example.com/webhooks/order-confirmations-for-europe?version=2",
  "https://example.com/hooks/0b9a7c1e-5f2d-4e8a-9c3b-7d6e5f4a3b2c",
  "not a URL",
])("%s does not", (url) => {
  expect(urlHasToken(url)).toBe(false);
});
