import { expect, it } from "vitest";

import { requesterFor } from "#destinations/webhook/requester.ts";

/** The URL that the HTTP client is given. Nothing is sent. */
function requestedUrl(url: string): string {
  let requested = "";
  const request = (given: { url: string }) => {
    requested = given.url;
    return { result: Promise.resolve({}), abort() {} };
  };
  const webhook = { destination: { url: new URL(url).origin }, secrets: { url, headers: {}, keys: [] } };
  requesterFor(webhook as never, { client: { request } } as never)({ method: "POST", headers: [] });
  return requested;
}

it.each([
  ["https://discord.com/api/webhooks/1/a", "https://discord.com/api/v10/webhooks/1/a?wait=true"],
  [
    "https://discordapp.com/api/webhooks/1/a?thread_id=2",
    "https://discordapp.com/api/v10/webhooks/1/a?thread_id=2&wait=true",
  ],
  ["https://discord.com/api/v9/webhooks/1/a", "https://discord.com/api/v9/webhooks/1/a?wait=true"],
])("asks Discord to confirm the message, in a version that counts in seconds: %s", (given, sent) => {
  expect(requestedUrl(given)).toBe(sent);
});

it.each([
  "https://discord.com/api/v9/webhooks/1/a?wait=false",
  "https://discord.com.example/api/webhooks/1/a",
  "https://example.com/api/webhooks/1/a?b=%20",
])("leaves %s as it is", (url) => {
  expect(requestedUrl(url)).toBe(url);
});
