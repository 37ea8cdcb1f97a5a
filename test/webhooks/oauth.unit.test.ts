import { afterAll, expect, it, vi } from "vitest";

import { createAddressPolicy } from "#destinations/address-policy.ts";
import { createHttpClient } from "#destinations/http-client.ts";
import { withOAuth } from "#destinations/webhook/oauth.ts";

import { type Receiver, startReceiver } from "../support/deliveries/receiver.ts";
import { startTokenEndpoint } from "../support/deliveries/servers.ts";

const client = createHttpClient({ policy: createAddressPolicy(["127.0.0.1/32"]) });
afterAll(() => client[Symbol.asyncDispose]());

function sender(tokenUrl: string, { url }: Receiver, timeoutMs = 30_000) {
  const options = { tokenUrl, clientId: "weir:1", clientSecret: "s3 cret+", scope: "a b", timeoutMs };
  const send = withOAuth(client, { ...options, secureContext: undefined, userAgent: "Weir" });
  return () => send({ method: "POST", url, headers: [], timeoutMs }).result;
}
const tokensAt = ({ requests }: Receiver) => requests.map(({ headers }) => headers.authorization?.slice(7));

it("gets one token for concurrent and later requests, and another shortly before it expires", async () => {
  await using issuer = await startTokenEndpoint({ expires_in: "3600", padding: "x".repeat(10_000) });
  await using receiver = await startReceiver();
  const send = sender(issuer.url, receiver);
  await Promise.all([send(), send(), send()]);
  await send();
  using _ = vi.spyOn(Date, "now").mockReturnValue(Date.now() + 3_570_000);
  await send();

  expect(tokensAt(receiver)).toEqual([...Array(4).fill("token-1"), "token-2"]);
  const { headers, body } = issuer.requests[0]!;
  expect([atob(headers.authorization!.slice(6)), String(body)]).toEqual([
    "weir%3A1:s3%20cret%2B",
    "grant_type=client_credentials&scope=a+b",
  ]);
});

it("renews a rejected token once for all requests, and reports a second 401", async () => {
  await using issuer = await startTokenEndpoint({});
  await using receiver = await startReceiver(({ headers }) =>
    headers.authorization!.endsWith("1") ? 401 : 200,
  );
  const send = sender(issuer.url, receiver);
  expect(await Promise.all([send(), send(), send()])).toMatchObject(Array(3).fill({ status: 200 }));
  expect(issuer.requests).toHaveLength(2);

  receiver.respond = () => 401;
  expect((await send()).status).toBe(401);
  expect(tokensAt(receiver).slice(6)).toEqual(["token-2", "token-3"]);
});

it("puts the credentials in the form for a server that rejects Basic", async () => {
  await using issuer = await startTokenEndpoint();
  const grant = issuer.respond;
  issuer.respond = (request, response) => (request.headers.authorization ? 401 : grant(request, response));
  await using receiver = await startReceiver();
  expect((await sender(issuer.url, receiver)()).status).toBe(200);
  expect(new URLSearchParams(String(issuer.requests[1]!.body)).get("client_secret")).toBe("s3 cret+");
});

it.each([
  ["invalid_scope", "invalid_client", "invalid_scope"],
  ["invalid_scope", "invalid_request", "invalid_scope"],
  ["invalid_client", "invalid_scope", "invalid_scope"],
  ["unauthorized_client", "invalid_scope", "invalid_scope"],
  ["invalid_request", "invalid_client", "invalid_client"],
])("after %s for Basic and %s for the form, it reports %s", async (forBasic, forForm, reported) => {
  await using issuer = await startReceiver(({ headers }, response) => {
    const error = headers.authorization ? forBasic : forForm;
    response.writeHead(error === "invalid_client" ? 401 : 400).end(JSON.stringify({ error }));
  });
  expect((await sender(issuer.url, issuer)()).error).toContain(`(${reported})`);
});

it.each([
  [401, '{"error": "invalid_client", "error_description": "s3 cret+"}', "returned 401 (invalid_client)."],
  [
    403,
    '{"error": "access_denied"}',
    "returned 403 (access_denied). Check the OAuth audience or resource, and that the client may use it.",
  ],
  [307, "", "returned 307."],
  [200, "<html>", "did not return JSON with an access_token."],
  [200, '{"access_token": "a\\r\\nb"}', "did not return JSON with an access_token."],
])("sends nothing if the token URL answers %i %s", async (status, body, reason) => {
  await using receiver = await startReceiver();
  await using issuer = await startReceiver(
    (_, response) => void response.writeHead(status, { location: receiver.url }).end(body),
  );
  expect(await sender(issuer.url, receiver)()).toEqual({
    error: `No OAuth token was obtained. The token URL ${reason}`,
  });
  expect(receiver.requests).toEqual([]);
});

it("applies the outbound guard and the timeout to the token URL", async () => {
  await using issuer = await startReceiver(() => {});
  const blocked = issuer.url.replace("127.0.0.1", "127.0.0.2");
  expect((await sender(blocked, issuer)()).error).toContain("special-purpose address");
  expect((await sender(issuer.url, issuer, 100)()).error).toMatch(
    /^No OAuth token.*No response within 100 ms/,
  );
});
