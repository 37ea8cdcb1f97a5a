import { isUntrustedCertificate } from "#core/tls.ts";
import { type Config } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";
import { weirCommand } from "#runtime/installation.ts";
import { silentLogger } from "#runtime/log.ts";

import { describeDeviation, type Deviation, essentialConfig } from "./admin/topic-config.ts";
import { findTopics, type FoundTopic, replicationForNewTopics } from "./admin/topics.ts";
import { loadKafkaClient } from "./client.ts";
import { errorText } from "../errors.ts";
import { bearerToken } from "./login/bearer.ts";
import type { Inspector, Right } from "./platformatic/inspector.ts";
import { type UsedLog } from "../log.ts";
import { deliveryTopicLayouts, type TopicLayout, topicTable } from "../topics.ts";
import { type KafkaAdmin } from "./admin/kafka-admin.ts";
import { within } from "../waiting.ts";

/** The groups of settings that {@link diagnoseKafka} reads. */
export type KafkaDiagnosisSettings = Pick<
  Config,
  "kafka" | "topics" | "deliveryTopics" | "delivery" | "workers"
>;

interface Context extends KafkaDiagnosisSettings {
  readonly admin: KafkaAdmin;
  readonly inspector: Inspector;
  readonly used: UsedLog | undefined;
}

/** A topic and the rights that the server and workers need on it, if they share a login. */
interface UsedTopic {
  readonly layout: TopicLayout;
  readonly needs: readonly Right[];
}

/** Brokers do not tell their release, but each of these was the first with a version of a protocol API. */
const RELEASES = [
  ["4.1", "Fetch", 18],
  ["4.0", "Metadata", 13],
  ["3.9", "Fetch", 17],
  ["3.7", "Fetch", 16],
  ["3.5", "Fetch", 15],
  ["3.1", "Fetch", 13],
  ["2.8", "Produce", 9],
] as const;

/** Loads the libraries that {@link diagnoseKafka} needs. */
export async function loadKafkaLibraries({ kafka }: Pick<Config, "kafka">): Promise<void> {
  await Promise.all([
    loadKafkaClient(kafka.client),
    import("./platformatic/inspector.ts"),
    import("./diagnose-brokers.ts"),
  ]);
}

/**
 * Checks the connection and login, the brokers and their version, rights, and the topics' settings and replication. Changes
 * nothing, never rejects, and ends within four times the request timeout.
 */
export async function diagnoseKafka(settings: KafkaDiagnosisSettings, used?: UsedLog): Promise<Finding[]> {
  const { kafka: connection } = settings;
  const client = await loadKafkaClient(connection.client);
  await using admin = client.createAdmin({ connection, log: silentLogger });
  const connected = await checkConnection(admin, connection);
  if (connected.status === "problem") return [connected];

  const { openInspector } = await import("./platformatic/inspector.ts");
  const { checkBrokers } = await import("./diagnose-brokers.ts");
  using inspector = openInspector(connection);
  const context = { ...settings, admin, inspector, used };
  const run = (check: string, work: Promise<readonly Finding[]>): Promise<readonly Finding[]> =>
    within(2 * connection.requestTimeoutMs, "The check", work).catch((error: unknown) => [
      {
        check,
        status: "problem",
        message: `Could not be checked: ${errorText(error)}.`,
        remedy: "Make sure that every broker's advertised address is reachable from here, then check again.",
      },
    ]);
  const names = usedTopics(settings).map(({ layout }) => layout.name);
  const findings = await Promise.all([
    run("Kafka brokers", checkBrokers(inspector, names, connection.requestTimeoutMs)),
    run("Kafka version", checkVersion(context)),
    ...usedTopics(settings).map((topic) =>
      run(`Kafka topic ${topic.layout.name}`, checkAccess(context, topic)),
    ),
    run("Kafka consumer group", checkGroup(context)),
    run("Kafka topic settings", checkTopics(context)),
  ]);
  return [connected, ...findings.flat()];
}

async function checkConnection(
  admin: KafkaAdmin,
  { tls, sasl, requestTimeoutMs }: Config["kafka"],
): Promise<Finding> {
  const check = "Kafka connection";
  let remedyFor = sasl?.mechanism === "oauthbearer" ? oauthRemedy : awsRemedy;
  try {
    // First, because an unresponsive token provider would otherwise look like an unresponsive broker.
    if (sasl !== undefined && !("password" in sasl)) await bearerToken(sasl, requestTimeoutMs);
    remedyFor = connectionRemedy;
    const brokers = await admin.brokerCount();
    const withoutSasl = tls?.clientCertificate ? "a client certificate" : "no login";
    const login = sasl === undefined ? withoutSasl : `SASL ${sasl.mechanism}`;
    const message = `Connected ${tls ? "over TLS" : "without TLS"} with ${login}. Brokers: ${brokers}.`;
    if (tls !== undefined || (sasl?.mechanism !== "plain" && sasl?.mechanism !== "oauthbearer"))
      return { check, status: "ok", message };
    const remedy = "Use a TLS listener and set WEIR_KAFKA_TLS=true, so that the login is encrypted.";
    return { check, status: "note", message, remedy };
  } catch (error) {
    const message = errorText(error);
    return {
      check,
      status: "problem",
      message: `Cannot connect: ${message}.`,
      remedy: remedyFor(message),
    };
  }
}

function oauthRemedy(message: string): string {
  return isUntrustedCertificate(message)
    ? "Set NODE_EXTRA_CA_CERTS=FILE, where FILE has the token provider's certificate authority in PEM."
    : "Check the WEIR_KAFKA_OAUTH_* settings.";
}

function awsRemedy(): string {
  return "Give this process AWS credentials, for example through its IAM role.";
}

function connectionRemedy(message: string): string {
  if (/authentication|SASL/i.test(message)) return "Check WEIR_KAFKA_SASL_MECHANISM and its credentials.";
  if (/certificate|altnames/i.test(message))
    return "Set WEIR_KAFKA_CA_FILE to the brokers' certificate authority. If they require a client certificate, check WEIR_KAFKA_CERT_FILE.";
  if (/ECONNREFUSED|ENOTFOUND|EAI_AGAIN|EHOSTUNREACH|ENETUNREACH/.test(message))
    return "Check WEIR_KAFKA_BROKERS, and that this machine can reach the brokers.";
  return (
    "A broker closes the connection without a reason if its listener expects TLS or a login. Check WEIR_KAFKA_TLS, " +
    "the login (WEIR_KAFKA_SASL_MECHANISM and its credentials), the client certificate (WEIR_KAFKA_CERT_FILE and " +
    "WEIR_KAFKA_KEY_FILE), and the port in WEIR_KAFKA_BROKERS."
  );
}

/** The start of a command line for one of Kafka's scripts. A secured listener needs a file of client properties. */
function script(name: string, { brokers, tls, sasl }: Config["kafka"]): string {
  const properties = tls === undefined && sasl === undefined ? "" : " --command-config FILE";
  return `${name} --bootstrap-server ${brokers[0]}${properties}`;
}

async function checkVersion({ inspector, kafka }: Context): Promise<readonly Finding[]> {
  const check = "Kafka version";
  const versions = await inspector.apiVersions();
  const [release] = RELEASES.find(([, api, version]) => (versions.get(api) ?? 0) >= version) ?? [];
  if (release !== undefined)
    return [{ check, status: "ok", message: `The brokers speak the protocol of Kafka ${release} or later.` }];
  return [
    {
      check,
      status: "problem",
      message:
        kafka.client === "kafkajs"
          ? "The brokers are older than Kafka 2.8. They have no topic ids, so a recreated topic can go unnoticed."
          : "The brokers are older than Kafka 2.8, so the default client cannot publish to them.",
      remedy: "Upgrade Kafka.",
    },
  ];
}

function usedTopics(settings: KafkaDiagnosisSettings): readonly UsedTopic[] {
  return [
    ...topicTable(settings.topics).map((layout) => ({ layout, needs: ["Read", "Write"] as const })),
    ...Array.from(deliveryTopicLayouts(settings).values(), (layout) => ({
      layout,
      needs: ["Write"] as const,
    })),
  ];
}

async function checkAccess(context: Context, { layout, needs }: UsedTopic): Promise<readonly Finding[]> {
  const check = `Kafka topic ${layout.name}`;
  const rights = await context.inspector.topicRights(layout.name);
  const loss = await checkLoss(context, check, layout.name, rights !== "missing");
  if (rights === "missing") return [loss ?? (await checkCreation(context, check, layout))];
  return [loss ?? judgeRights(context.kafka, check, `--topic ${layout.name}`, needs, rights)];
}

/** Returns a problem if the workers have read the events topic, and it or the dead-letter topic is gone since. */
async function checkLoss(
  { admin, topics, workers, used }: Context,
  check: string,
  name: string,
  exists: boolean,
): Promise<Finding | undefined> {
  if (used === undefined) return undefined;
  if (name === topics.deadLetters && !exists)
    return {
      check,
      status: "problem",
      message: "It does not exist, although workers have run. If it was deleted, its dead letters are lost.",
      remedy: `Check WEIR_TOPIC_DEAD_LETTERS. If it is right, create the topic with \`${weirCommand("migrate")}\`.`,
    };
  if (name !== topics.events) return undefined;
  const restart = `\`${weirCommand(`consumers restart ${workers.persistGroup} --to earliest`)}\``;
  const audit = `\`${weirCommand("audit")}\` gives the period whose events may be lost.`;
  if (!exists)
    return {
      check,
      status: "problem",
      message: "It was deleted: this database has read it, and the brokers do not have it.",
      remedy: `Check WEIR_KAFKA_BROKERS. If it is right, create the topic with \`${weirCommand("migrate")}\`, and run ${restart}. ${audit}`,
    };
  // The check of the rights explains why it cannot be read.
  const ranges = await admin.logRanges(name).catch(() => []);
  if (![...ranges].some(([partition, { topicId }]) => used.isReplacedBy(partition, topicId)))
    return undefined;
  return {
    check,
    status: "problem",
    message: "It was recreated or truncated since this database read it.",
    remedy: `Check WEIR_KAFKA_BROKERS. If it is right, run ${restart}. ${audit}`,
  };
}

async function checkCreation(
  { admin, inspector, topics }: Context,
  check: string,
  layout: TopicLayout,
): Promise<Finding> {
  const { name, partitions } = layout;
  const create = `Create it with ${partitions} partitions and the settings in docs/operating/kafka.md`;
  if (topics.management === "verify") {
    const message = "It does not exist, and WEIR_TOPIC_MANAGEMENT is verify.";
    return { check, status: "problem", message, remedy: `${create}.` };
  }
  const replication = await replicationForNewTopics(admin, topics);
  try {
    await inspector.validateTopic({ name, partitions, replication, config: essentialConfig(layout) });
    const message = `It does not exist yet. Weir will create it with replication factor ${replication}.`;
    return { check, status: "ok", message };
  } catch (error) {
    return {
      check,
      status: "problem",
      message: `It does not exist, and Weir cannot create it: ${errorText(error)}.`,
      remedy: `${create}. Or grant Create on it, and adjust the WEIR_TOPIC_* settings to what the brokers allow.`,
    };
  }
}

async function checkGroup({
  inspector,
  kafka,
  workers: { persistGroup },
}: Context): Promise<readonly Finding[]> {
  const rights = await inspector.groupRights(persistGroup);
  return [
    judgeRights(kafka, `Kafka consumer group ${persistGroup}`, `--group ${persistGroup}`, ["Read"], rights),
  ];
}

function judgeRights(
  kafka: Config["kafka"],
  check: string,
  resource: string,
  needs: readonly Right[],
  rights: readonly Right[] | undefined,
): Finding {
  if (rights === undefined) {
    const remedy = `Make sure that this login has ${needs.join(" and ")}.`;
    return { check, status: "note", message: "The brokers do not report this login's rights.", remedy };
  }
  const lacking = needs.filter((right) => !rights.includes(right));
  if (lacking.length === 0) return { check, status: "ok", message: `This login has ${needs.join(" and ")}.` };
  const operations = lacking.map((right) => `--operation ${right}`).join(" ");
  return {
    check,
    status: "problem",
    message: `This login lacks ${lacking.join(" and ")}.`,
    remedy: `Run \`${script("kafka-acls.sh", kafka)} --add --allow-principal User:NAME ${operations} ${resource}\`. If the server has a login of its own, it needs less: see docs/operating/kafka.md.`,
  };
}

async function checkTopics(context: Context): Promise<readonly Finding[]> {
  const { admin, topics } = context;
  const findings: Finding[] = [];
  for (const topic of await findTopics(admin, topics))
    findings.push(...(await checkSettings(context, topic)), await checkReplication(admin, topic));
  return findings;
}

async function checkSettings(
  { inspector, kafka, topics }: Context,
  topic: FoundTopic,
): Promise<readonly Finding[]> {
  const { name, partitions, deviations, configRefusal } = topic;
  const check = `Kafka settings of ${name}`;
  const findings: Finding[] = [];
  const configured = topicTable(topics).find((each) => each.name === name)!.partitions;
  if (partitions !== configured) {
    const message = `It has ${partitions} partitions and ${configured} are configured, so Weir will not start.`;
    const setting = `${settingPrefix(topic)}_PARTITIONS=${partitions}`;
    const add = `${script("kafka-topics.sh", kafka)} --alter --topic ${name} --partitions ${configured}`;
    const remedy =
      partitions < configured ? `Set ${setting}, or add the partitions with \`${add}\`.` : `Set ${setting}.`;
    findings.push({ check, status: "problem", message, remedy });
  }
  if (configRefusal !== undefined) {
    const remedy =
      "Grant DescribeConfigs on it, or compare its settings with docs/operating/kafka.md yourself.";
    findings.push({ check, status: "note", message: `They cannot be verified: ${configRefusal}.`, remedy });
  }
  const rights = await inspector.topicRights(name);
  const mayCorrect =
    topics.management === "manage" && Array.isArray(rights) && rights.includes("AlterConfigs");
  findings.push(...deviations.map((deviation) => judgeDeviation(kafka, check, topic, deviation, mayCorrect)));
  return findings.length > 0 ? findings : [{ check, status: "ok", message: "They match the configuration." }];
}

function judgeDeviation(
  kafka: Config["kafka"],
  check: string,
  topic: FoundTopic,
  deviation: Deviation,
  mayCorrect: boolean,
): Finding {
  const { config, actual, wanted, severity, isCorrectable } = deviation;
  const message = `${describeDeviation(topic.name, deviation)}.`;
  if (isCorrectable && mayCorrect) {
    const deletes = config === "retention.ms" && severity === "note";
    const consequence = deletes ? ", which deletes older records" : " if the brokers allow it";
    return { check, status: "note", message: `${message} Weir will change it when it starts${consequence}.` };
  }
  const value = wanted.includes(",") ? `[${wanted}]` : wanted;
  const command = `\`${script("kafka-configs.sh", kafka)} --alter --topic ${topic.name} --add-config '${config}=${value}'\``;
  const prefix = settingPrefix(topic);
  const alternatives: Readonly<Record<string, string>> = {
    "retention.ms": actual === "-1" ? `unset ${prefix}_RETENTION` : `set ${prefix}_RETENTION=${actual}ms`,
    ...(Number(actual) < Number(wanted) && { "max.message.bytes": `set ${prefix}_MAX_SIZE=${actual}B` }),
  };
  const remedy = config in alternatives ? `Run ${command}, or ${alternatives[config]}.` : `Run ${command}.`;
  return { check, status: severity === "note" ? "note" : "problem", message, remedy };
}

function settingPrefix({ holds }: FoundTopic): string {
  return holds === "events" ? "WEIR_TOPIC_EVENTS" : "WEIR_TOPIC_DEAD_LETTERS";
}

async function checkReplication(admin: KafkaAdmin, topic: FoundTopic): Promise<Finding> {
  const { name, replication, wantedReplication } = topic;
  const check = `Kafka replication of ${name}`;
  const unhealthyReason = await admin.probe([name]);
  if (unhealthyReason !== undefined) {
    const remedy = "Bring back the brokers that hold its replicas.";
    return { check, status: "problem", message: `It is unavailable: ${unhealthyReason}.`, remedy };
  }
  const message = `Its replication factor is ${replication}.`;
  if (replication >= 3 && replication >= wantedReplication) return { check, status: "ok", message };
  return {
    check,
    status: replication < wantedReplication ? "problem" : "note",
    message: replication < 3 ? `${message} Acknowledged records may exist on only one broker.` : message,
    remedy: `Give it ${Math.max(3, wantedReplication)} replicas on as many brokers, with kafka-reassign-partitions.sh.`,
  };
}
