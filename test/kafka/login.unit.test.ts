import { afterEach, describe, expect, test, vi } from "vitest";

import { type BearerLogin, bearerToken, extensionsOf } from "#event-log/kafka/login/bearer.ts";
import { createTokenCache, type Token } from "#event-log/kafka/login/token-cache.ts";
import { loadConfig } from "#runtime/config.ts";

import { useFakeAwsCredentials } from "./aws-credentials.ts";
import { startTokenEndpoint } from "./token-endpoint.ts";

const loginOf = (env: Readonly<Record<string, string>>): BearerLogin =>
  loadConfig(["kafka"], { WEIR_KAFKA_BROKERS: "127.0.0.1:1", ...env }).kafka.sasl as BearerLogin;

afterEach(() => vi.useRealTimers());

describe("the token cache", () => {
  test("shares one token until half its lifetime has passed", async () => {
    vi.useFakeTimers();
    let issued = 0;
    const token = createTokenCache(async () => ({ value: `t${++issued}`, lifetimeMs: 100_000 }));
    expect(await Promise.all([token(), token()])).toEqual(["t1", "t1"]);
    vi.advanceTimersByTime(49_000);
    expect(await token()).toBe("t1");
    vi.advanceTimersByTime(1_000);
    expect(await token()).toBe("t2");
  });

  test("uses its token until it expires if the provider fails, and asks at most once a second", async () => {
    vi.useFakeTimers();
    const request = vi.fn<() => Promise<Token>>();
    request
      .mockResolvedValueOnce({ value: "first", lifetimeMs: 100_000 })
      .mockRejectedValue(new Error("down"));
    const token = createTokenCache(request);
    await token();
    vi.advanceTimersByTime(60_000);
    expect([await token(), await token()]).toEqual(["first", "first"]);
    expect(request).toHaveBeenCalledTimes(2);
    vi.advanceTimersByTime(40_000);
    await expect(token()).rejects.toThrow("down");
    request.mockResolvedValue({ value: "second", lifetimeMs: 100_000 });
    vi.advanceTimersByTime(1_000);
    expect(await token()).toBe("second");
  });

  test("uses its token while the provider does not respond", async () => {
    vi.useFakeTimers();
    const request = vi.fn<() => Promise<Token>>();
    request
      .mockResolvedValueOnce({ value: "first", lifetimeMs: 100_000 })
      .mockReturnValue(new Promise(() => {}));
    const token = createTokenCache(request);
    await token();
    vi.advanceTimersByTime(60_000);
    const waiting = token();
    vi.advanceTimersByTime(1_000);
    expect(await waiting).toBe("first");
  });
});

test("an OAuth login requests its scope and audience, and parses its extensions", async () => {
  await using endpoint = await startTokenEndpoint(600);
  const login = loginOf({
    ...endpoint.env,
    WEIR_KAFKA_OAUTH_SCOPE: "read write",
    WEIR_KAFKA_OAUTH_AUDIENCE: "kafka",
    WEIR_KAFKA_OAUTH_EXTENSIONS: "logicalCluster=lkc-1, pool=a=b",
  });
  await bearerToken(login, 10_000);
  expect(endpoint.granted).toEqual([
    { grant_type: "client_credentials", scope: "read write", audience: "kafka" },
  ]);
  expect(extensionsOf(login)).toEqual({ logicalCluster: "lkc-1", pool: "a=b" });
});

test("an IAM token is a request to connect, signed for the region", async () => {
  using _credentials = useFakeAwsCredentials();
  const env = {
    WEIR_KAFKA_TLS: "true",
    WEIR_KAFKA_SASL_MECHANISM: "aws-msk-iam",
    WEIR_KAFKA_AWS_REGION: "eu-west-1",
  };
  const token = await bearerToken(loginOf(env), 10_000);
  expect(Object.fromEntries(new URL(Buffer.from(token, "base64url").toString()).searchParams)).toMatchObject({
    Action: "kafka-cluster:Connect",
    "X-Amz-Credential": expect.stringMatching(/^AKIDFAKE\/\d{8}\/eu-west-1\/kafka-cluster\/aws4_request$/),
    "X-Amz-Signature": expect.stringMatching(/^[0-9a-f]{64}$/),
  });
});

test.each<[string, Record<string, string>, RegExp]>([
  ["OAuth without a provider", { WEIR_KAFKA_SASL_MECHANISM: "oauthbearer" }, /TOKEN_URL is required/],
  ["a token URL without TLS", { WEIR_KAFKA_OAUTH_TOKEN_URL: "http://login.example/token" }, /must use https/],
  ["an extension named auth", { WEIR_KAFKA_OAUTH_EXTENSIONS: "auth=x" }, /must be name=value/],
  ["IAM without TLS", { WEIR_KAFKA_SASL_MECHANISM: "aws-msk-iam" }, /WEIR_KAFKA_TLS must be true/],
  [
    "a password with IAM",
    { WEIR_KAFKA_SASL_MECHANISM: "aws-msk-iam", WEIR_KAFKA_PASSWORD: "x" },
    /WEIR_KAFKA_PASSWORD is not used/,
  ],
  ["a certificate without a key", { WEIR_KAFKA_CERT_FILE: import.meta.filename }, /KEY_FILE is required/],
  [
    "a certificate that is not PEM",
    {
      WEIR_KAFKA_TLS: "true",
      WEIR_KAFKA_CERT_FILE: import.meta.filename,
      WEIR_KAFKA_KEY_FILE: import.meta.filename,
    },
    /both in PEM/,
  ],
])("the settings reject %s", (_, env, problem) => {
  expect(() => loginOf(env)).toThrow(problem);
});
