import { describe, expect, test, vi } from "vitest";

import { RequestRefusedError } from "#event-log/errors.ts";
import { createMissingTopics, ensureTopics } from "#event-log/kafka/admin/topics.ts";
import { diagnoseKafka, type KafkaDiagnosisSettings } from "#event-log/kafka/diagnose.ts";
import { topicTable } from "#event-log/topics.ts";
import { loadConfig } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";

import { type Env } from "./broker.ts";
import { type Suite } from "./logins.suite.ts";

const SOON = { timeout: 30_000 };
const problemsOf = (findings: readonly Finding[]): readonly Finding[] =>
  findings.filter(({ status }) => status === "problem");

/** Defines the tests of what Weir does and says when ACLs or a policy restrict it. */
export function describeRestrictions(suite: Suite): void {
  const settingsOf = (events: string, env: Env): KafkaDiagnosisSettings =>
    loadConfig(["kafka", "topics", "deliveryTopics", "delivery", "workers"], {
      WEIR_KAFKA_CLIENT: suite.client,
      WEIR_TOPIC_EVENTS: events,
      WEIR_TOPIC_EVENTS_PARTITIONS: "1",
      WEIR_TOPIC_DEAD_LETTERS: `${events}.dlq`,
      WEIR_TOPIC_DEAD_LETTERS_PARTITIONS: "1",
      WEIR_TOPIC_DELIVERY_RESULTS: "off",
      WEIR_TOPIC_DELIVERY_DEAD_LETTERS: "off",
      WEIR_TOPIC_DELIVERY_STATE: "off",
      WEIR_PERSIST_GROUP: `${events}.group`,
      ...env,
    });

  describe("a service that limits sizes and forbids a setting", () => {
    test("gives its reason for refusing a topic, and the diagnosis foresees it", async () => {
      const settings = settingsOf(`managed.${suite.client}.large`, suite.secured.login("weir"));
      const reason = "max.message.bytes is limited to 8388608 on this plan";
      expect(problemsOf(await diagnoseKafka(settings))).toMatchObject([
        { check: `Kafka topic ${settings.topics.deadLetters}`, message: expect.stringContaining(reason) },
      ]);
      expect(await suite.broker.admin.hasTopic(settings.topics.events)).toBe(false);
      await expect(ensureTopics(suite.broker.admin, settings.topics)).rejects.toThrow(reason);
    });

    test("gets smaller topics with every other setting", async () => {
      const { topics } = settingsOf(`managed.${suite.client}.small`, {
        ...suite.secured.login("weir"),
        WEIR_TOPIC_EVENTS_MAX_SIZE: "1280KiB",
        WEIR_TOPIC_DEAD_LETTERS_MAX_SIZE: "8MiB",
      });
      const expected = {
        created: true,
        deviations: [{ config: "compression.type", severity: "note" }],
        refused: {
          "compression.type": expect.stringContaining("compression.type is not editable on this plan"),
        },
      };
      expect(await ensureTopics(suite.broker.admin, topics)).toMatchObject([expected, expected]);
    });

    const ESSENTIAL = ["cleanup.policy", "max.message.bytes", "retention.ms"];
    test.for([
      ["standard", [...ESSENTIAL, "min.insync.replicas", "unclean.leader.election.enable"]],
      ["serverless", ESSENTIAL],
    ] as const)("gets the durability settings unless it forbids those too (%s)", async ([plan, configs]) => {
      const { topics } = settingsOf(`managed.${plan}.${suite.client}`, suite.secured.login("weir"));
      const [events] = topicTable(topics);
      await vi.waitFor(async () => {
        await createMissingTopics(suite.broker.admin, [events], topics);
        expect(await suite.secured.ownConfigs(events.name)).toEqual(new Set(configs));
      }, SOON);
    });
  });

  describe("a login with too few rights", () => {
    test("is told that it may not create topics", async () => {
      const { kafka: connection, topics } = settingsOf(
        suite.broker.name("denied"),
        suite.secured.login("workers"),
      );
      await using admin = suite.broker.client.createAdmin({ connection, log: suite.broker.log });
      await expect(ensureTopics(admin, topics)).rejects.toThrow(
        /Authorization failed.*have the topic created/is,
      );
    });

    test("gets a diagnosis of each missing right and wrong setting, and is not stopped by what it may not change", async () => {
      const { broker, secured } = suite;
      const events = await broker.topic(1, { "unclean.leader.election.enable": "true" });
      const deadLetters = await broker.topic(1, {}, `${events}.dlq`);
      await secured.grant([
        ["workers", "READ", "TOPIC", events],
        ["workers", "DESCRIBE_CONFIGS", "TOPIC", events],
        ["workers", "READ", "TOPIC", deadLetters],
        ["workers", "WRITE", "TOPIC", deadLetters],
      ]);
      const settings = settingsOf(events, secured.login("workers"));
      await vi.waitFor(async () => {
        const findings = await diagnoseKafka(settings);
        expect(problemsOf(findings)).toMatchObject([
          {
            remedy: expect.stringContaining(
              `kafka-acls.sh --bootstrap-server ${settings.kafka.brokers[0]} --command-config FILE --add --allow-principal User:NAME --operation Write --topic ${events}\`.`,
            ),
          },
          { remedy: expect.stringContaining(`--operation Read --group ${events}.group`) },
          { remedy: expect.stringContaining("unclean.leader.election.enable=false") },
        ]);
        expect(findings).toContainEqual(
          expect.objectContaining({ check: `Kafka settings of ${deadLetters}`, status: "note" }),
        );
      }, SOON);

      await using admin = broker.client.createAdmin({ connection: settings.kafka, log: broker.log });
      // The status skips a check after this error, and raises no alarm.
      await expect(admin.committedOffsets(`${events}.group`, events)).rejects.toThrow(RequestRefusedError);
      await expect(admin.partitionCount(await broker.topic(1))).rejects.toThrow(RequestRefusedError);
      expect(await ensureTopics(admin, settings.topics)).toMatchObject([
        { corrected: [], refused: { "max.message.bytes": expect.stringMatching(/authorization failed/i) } },
        { corrected: [], configRefusal: expect.stringMatching(/authoriz/i) },
      ]);
    });

    test.for([
      ["saslListener", "WEIR_KAFKA_SASL_MECHANISM"],
      ["certificateListener", "WEIR_KAFKA_CERT_FILE"],
    ] as const)(
      "gets a diagnosis that names the setting if it has no login for the %s",
      async ([listener, setting]) => {
        expect(await diagnoseKafka(settingsOf("any", suite.secured[listener]))).toMatchObject([
          { status: "problem", remedy: expect.stringContaining(setting) },
        ]);
      },
    );

    test("gets one finding if its password is wrong", async () => {
      const env = { ...suite.secured.login("workers"), WEIR_KAFKA_PASSWORD: "guess" };
      const findings = await diagnoseKafka(settingsOf("any", env));
      expect(findings).toMatchObject([
        { status: "problem", remedy: expect.stringContaining("SASL_MECHANISM") },
      ]);
      expect(JSON.stringify(findings)).not.toContain("guess");
    });
  });
}
