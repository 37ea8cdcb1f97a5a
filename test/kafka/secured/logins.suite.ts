import { describe, expect, test } from "vitest";

import { type KafkaClientName } from "#event-log/kafka/client.ts";
import { type ConnectionOptions } from "#event-log/kafka/connection.ts";
import { type Producer } from "#event-log/log.ts";
import { loadConfig } from "#runtime/config.ts";

import { consume } from "../../support/event-log/consuming.ts";
import { textRecord } from "../../support/event-log/harness.ts";
import { createCertificate, type TestCertificate } from "../../support/certificate.ts";
import { useFakeAwsCredentials } from "../aws-credentials.ts";
import { type Broker } from "../../support/kafka/broker.ts";
import { startTokenEndpoint } from "../token-endpoint.ts";
import { type Env, type SecuredBroker } from "./broker.ts";

/** The shared broker, and helpers that reach it with full rights through the client under test. */
export interface Suite {
  readonly client: KafkaClientName;
  readonly secured: SecuredBroker;
  readonly broker: Broker;
}

const SOON = { timeout: 30_000 };
const connectionOf = (env: Env): ConnectionOptions => loadConfig(["kafka"], env).kafka;

/** Defines the tests of TLS and of every kind of login. */
export function describeLogins(suite: Suite): void {
  function openProducer(connection: ConnectionOptions, topic: string): Producer {
    const { client, log, telemetry } = suite.broker;
    return client.createProducer({
      connection,
      topics: [{ name: topic, maxMessageBytes: 1_048_576 }],
      log,
      telemetry,
    });
  }

  async function brokerCount(env: Env): Promise<number> {
    const { client, log } = suite.broker;
    await using admin = client.createAdmin({ connection: connectionOf(env), log });
    return await admin.brokerCount();
  }

  async function expectRoundTrip(env: Env): Promise<void> {
    const [connection, topic] = [connectionOf(env), await suite.broker.topic(1)];
    await using producer = openProducer(connection, topic);
    expect(await producer.publish(textRecord(topic, 0, "safe"))).toMatchObject({ outcome: "acknowledged" });
    await using consuming = consume({ eventLog: await suite.broker.openLog({ connection }) }, topic);
    await expect.poll(() => consuming.values(), SOON).toEqual(["safe"]);
  }

  const presenting = ({ certificate, key }: TestCertificate): Env => ({
    ...suite.secured.certificateListener,
    WEIR_KAFKA_CERT_FILE: suite.secured.file("client.pem", certificate),
    WEIR_KAFKA_KEY_FILE: suite.secured.file("client.key", key),
  });

  describe("a password login", () => {
    test("publishes and consumes", () =>
      expectRoundTrip({ ...suite.secured.login("weir"), WEIR_KAFKA_SASL_MECHANISM: "scram-sha-512" }));

    test.for(["plain", "scram-sha-256", "scram-sha-512"])(
      "with %s is accepted, unless the password is wrong",
      async (mechanism) => {
        const env = { ...suite.secured.login("weir"), WEIR_KAFKA_SASL_MECHANISM: mechanism };
        expect(await brokerCount(env)).toBe(1);
        await expect(brokerCount({ ...env, WEIR_KAFKA_PASSWORD: "guess" })).rejects.toThrow(
          /authentication failed/i,
        );
      },
    );

    test("is not sent to a broker with an untrusted certificate, and the producer reports why", async () => {
      for (const tls of [{ ca: undefined }, { ca: createCertificate().certificate }]) {
        await using producer = openProducer(
          { ...connectionOf(suite.secured.login("weir")), tls },
          "anything",
        );
        await expect.poll(() => producer.unhealthyReason, SOON).toMatch(/self-signed certificate/);
      }
    });
  });

  describe("a client certificate", () => {
    test("publishes and consumes", () => expectRoundTrip(presenting(suite.secured.trusted)));

    test("is rejected if it is untrusted, and its replacement is used without a restart", async () => {
      const topic = await suite.broker.topic(1);
      const env = presenting(createCertificate());
      await using producer = openProducer(connectionOf(env), topic);
      await expect(brokerCount(env)).rejects.toThrow("Describing the cluster failed");
      expect(producer.unhealthyReason).toBeDefined();
      presenting(suite.secured.trusted);
      await producer.ready;
      expect(await producer.publish(textRecord(topic, 0, "safe"))).toMatchObject({ outcome: "acknowledged" });
    });
  });

  describe("an OAuth login", () => {
    test("keeps publishing and consuming while its tokens expire", async () => {
      await using endpoint = await startTokenEndpoint(10);
      const extensions = { WEIR_KAFKA_OAUTH_EXTENSIONS: "logicalCluster=one" };
      const connection = connectionOf({ ...suite.secured.saslListener, ...endpoint.env, ...extensions });
      const topic = await suite.broker.topic(1);
      await using producer = openProducer(connection, topic);
      await using consuming = consume({ eventLog: await suite.broker.openLog({ connection }) }, topic);
      const sent: string[] = [];
      // Tokens are replaced after half their lifetime, so the first has expired when the third is issued.
      for (let isLast = false; !isLast;) {
        isLast = endpoint.granted.length >= 3;
        const value = String(sent.length);
        expect(await producer.publish(textRecord(topic, 0, value))).toMatchObject({
          outcome: "acknowledged",
        });
        sent.push(value);
        await expect.poll(() => [...new Set(consuming.values())], SOON).toEqual(sent);
      }
    });

    test("says whether the provider or the broker rejected it", async () => {
      await using endpoint = await startTokenEndpoint(-60);
      const env = { ...suite.secured.saslListener, ...endpoint.env };
      await expect(brokerCount({ ...env, WEIR_KAFKA_OAUTH_CLIENT_SECRET: "guess" })).rejects.toThrow(
        /Cannot get a token from http:\/\/127\.0\.0\.1:\d+: it responded with HTTP 401 \(invalid_client\)/,
      );
      await expect(brokerCount(env)).rejects.toThrow("the broker rejected the token (invalid_token)");
    });
  });

  test("an IAM login sends a token over OAUTHBEARER, which only Amazon MSK can accept", async () => {
    using _credentials = useFakeAwsCredentials();
    const iam = { WEIR_KAFKA_SASL_MECHANISM: "aws-msk-iam", WEIR_KAFKA_AWS_REGION: "eu-west-1" };
    await expect(brokerCount({ ...suite.secured.saslListener, ...iam })).rejects.toThrow(
      "the broker rejected the token (invalid_token)",
    );
  });
}
