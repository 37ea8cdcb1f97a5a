import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { kafkajs } from "#event-log/kafka/kafkajs/library.ts";

import { cacheFolder, fetchKafkaJars } from "../../../dev/broker/jars.ts";
import { freePort } from "../../../dev/process/ports.ts";
import { runTool } from "../../../dev/process/tool.ts";
import { createCertificate, type TestCertificate } from "../../support/certificate.ts";
import { startAddedBroker, startOwnBroker } from "../../support/kafka/own-broker.ts";

/** Settings as environment variables. */
export type Env = Readonly<Record<string, string>>;

/** The users of the PLAIN mechanism. "weir" may do anything, and the others only what they are granted. */
export type User = "weir" | "server" | "workers";

/** An ACL that allows one operation on a topic or group. */
export type Grant = readonly [
  user: User,
  operation: "READ" | "WRITE" | "DESCRIBE_CONFIGS",
  type: "TOPIC" | "GROUP",
  name: string,
];

/** A broker with an authorizer, a topic policy (ManagedPolicy.java) and a listener for every kind of login. */
export interface SecuredBroker extends AsyncDisposable {
  /** The listener without TLS or login, whose clients may do anything. */
  readonly address: string;
  /** The settings for the SASL listener, without a login. */
  readonly saslListener: Env;
  /** The settings for the listener that requires a client certificate, without one. */
  readonly certificateListener: Env;
  /** The only client certificate that the broker trusts. */
  readonly trusted: TestCertificate;
  /** The settings with which a user logs in. */
  login(user: User): Env;
  grant(grants: readonly Grant[]): Promise<void>;
  /** The names of the configs that are set on a topic itself. */
  ownConfigs(topic: string): Promise<ReadonlySet<string>>;
  /** Adds brokers 2 and 3 to the cluster and stops them. */
  addOfflineBrokers(): Promise<void>;
  /** Creates a topic whose one partition has its replicas on these brokers. */
  createTopicOn(topic: string, replicas: readonly number[]): Promise<void>;
  /** Writes a temporary file and returns its path. */
  file(name: string, content: string): string;
}

const SECURITY = "org.apache.kafka.common.security";
const escape = (pem: string): string => pem.replaceAll("\n", "\\n");

/** Starts the broker. Every password is "secret". OAuth tokens are unsigned JWTs, whose subject and expiry it checks. */
export async function startSecuredBroker(): Promise<SecuredBroker> {
  await using stack = new AsyncDisposableStack();
  const folder = mkdtempSync(join(tmpdir(), "weir-secured-"));
  stack.defer(() => rmSync(folder, { recursive: true, force: true }));
  await compilePolicy(folder);
  const [own, trusted] = [createCertificate(), createCertificate()];
  const [sasl, ssl] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
  const listeners = `SASL_SSL://${sasl},SSL://${ssl}`;
  const users = ["weir", "server", "workers"].map((user) => `user_${user}="secret"`).join(" ");
  const node = stack.use(
    await startOwnBroker({
      classes: folder,
      properties: (plain) => ({
        listeners: `${plain["listeners"]},${listeners}`,
        "advertised.listeners": `${plain["advertised.listeners"]},${listeners}`,
        "listener.security.protocol.map": `${plain["listener.security.protocol.map"]},SASL_SSL:SASL_SSL,SSL:SSL`,
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
        "listener.name.sasl_ssl.plain.sasl.jaas.config": `${SECURITY}.plain.PlainLoginModule required ${users};`,
        "listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config": `${SECURITY}.scram.ScramLoginModule required;`,
        "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": `${SECURITY}.scram.ScramLoginModule required;`,
        "listener.name.sasl_ssl.oauthbearer.sasl.jaas.config": `${SECURITY}.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="broker";`,
        // Makes the broker end each session when its token expires.
        "connections.max.reauth.ms": "3600000",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.certificate.chain": escape(own.certificate),
        "ssl.keystore.key": escape(own.key),
        "listener.name.ssl.ssl.client.auth": "required",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.certificates": escape(trusted.certificate),
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:weir;User:CN=localhost",
        "create.topic.policy.class.name": "ManagedPolicy",
        "alter.config.policy.class.name": "ManagedPolicy",
      }),
      format: ["SCRAM-SHA-256", "SCRAM-SHA-512"].flatMap((name) => [
        "--add-scram",
        `${name}=[name=weir,password=secret]`,
      ]),
    }),
  );
  const { address } = node;
  const admin = new kafkajs.Kafka({ brokers: [address], logLevel: kafkajs.logLevel.NOTHING }).admin();
  await admin.connect();
  stack.defer(() => admin.disconnect());

  const file = (name: string, content: string): string => {
    writeFileSync(join(folder, name), content);
    return join(folder, name);
  };
  const tls = { WEIR_KAFKA_TLS: "true", WEIR_KAFKA_CA_FILE: file("ca.pem", own.certificate) };
  const saslListener = { ...tls, WEIR_KAFKA_BROKERS: sasl };
  const resources = stack.move();
  return {
    address,
    saslListener,
    certificateListener: { ...tls, WEIR_KAFKA_BROKERS: ssl },
    trusted,
    file,
    login: (user) => ({
      ...saslListener,
      WEIR_KAFKA_SASL_MECHANISM: "plain",
      WEIR_KAFKA_USERNAME: user,
      WEIR_KAFKA_PASSWORD: "secret",
    }),
    async grant(grants) {
      const acl = grants.map(([user, operation, type, resourceName]) => ({
        principal: `User:${user}`,
        host: "*",
        operation: kafkajs.AclOperationTypes[operation],
        permissionType: kafkajs.AclPermissionTypes.ALLOW,
        resourceType: kafkajs.AclResourceTypes[type],
        resourceName,
        resourcePatternType: kafkajs.ResourcePatternTypes.LITERAL,
      }));
      await admin.createAcls({ acl });
    },
    async ownConfigs(name) {
      const described = await admin.describeConfigs({
        resources: [{ type: kafkajs.ConfigResourceTypes.TOPIC, name }],
        includeSynonyms: false,
      });
      const own = described.resources[0]!.configEntries.filter(
        ({ configSource }) => configSource === kafkajs.ConfigSource.TOPIC_CONFIG,
      );
      return new Set(own.map(({ configName }) => configName));
    },
    async addOfflineBrokers() {
      await Promise.all([2, 3].map(async (id) => (await startAddedBroker(node, id))[Symbol.asyncDispose]()));
    },
    async createTopicOn(topic, replicas) {
      const replicaAssignment = [{ partition: 0, replicas: [...replicas] }];
      await admin.createTopics({ topics: [{ topic, replicaAssignment }], waitForLeaders: false });
    },
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  };
}

/** Runs the compiler as a module, because Debian's Java runtime has that but no `javac`. */
async function compilePolicy(folder: string): Promise<void> {
  const jars = await fetchKafkaJars(cacheFolder(), { say: (line) => process.stderr.write(`${line}\n`) });
  const classPath = readdirSync(jars).find((name) => name.startsWith("kafka-clients"))!;
  const source = join(import.meta.dirname, "ManagedPolicy.java");
  const javac = [
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-m",
    "jdk.compiler/com.sun.tools.javac.Main",
  ];
  await runTool("java", [...javac, "-cp", join(jars, classPath), "-d", folder, source], {
    failure: "The topic policy could not be compiled. Install a JDK",
  });
}
