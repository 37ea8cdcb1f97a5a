import { duration, file, flag, hostPort, kafkaName, listOf, oneOf, text } from "./schemas.ts";
import { type Group } from "./setting.ts";

type SaslMechanism = "plain" | "scram-sha-256" | "scram-sha-512";

type KafkaClientName = "kafkajs" | "platformatic";

interface Values {
  readonly client: KafkaClientName;
  readonly brokers: readonly string[];
  readonly clientId: string;
  readonly tls: boolean;
  readonly ca: string | undefined;
  readonly saslMechanism: SaslMechanism | undefined;
  readonly username: string | undefined;
  readonly password: string | undefined;
  readonly connectTimeoutMs: number;
  readonly requestTimeoutMs: number;
}

/** How to connect to the brokers. Times are in milliseconds. */
export interface KafkaConfig extends Omit<Values, "tls" | "ca" | "saslMechanism" | "username" | "password"> {
  /** Undefined for plain TCP. `ca` is the brokers' certificate authority in PEM, if it is a private one. */
  readonly tls: { readonly ca: string | undefined } | undefined;
  readonly sasl:
    | { readonly mechanism: SaslMechanism; readonly username: string; readonly password: string }
    | undefined;
}

/** The settings behind {@link KafkaConfig}. */
export const KAFKA: Group<Values, KafkaConfig> = {
  title: "Kafka",
  settings: {
    client: {
      name: "WEIR_KAFKA_CLIENT",
      schema: oneOf("platformatic", "kafkajs"),
      default: "platformatic",
      unit: "word",
      description:
        "The Kafka client library: platformatic or kafkajs. Workers that use different libraries can share a consumer group.",
    },
    brokers: {
      name: "WEIR_KAFKA_BROKERS",
      schema: listOf(hostPort).refine((brokers) => brokers.length > 0, "must name at least one broker"),
      required: true,
      unit: "list of host:port",
      description: "The bootstrap brokers, such as kafka-1:9092,kafka-2:9092.",
    },
    clientId: {
      name: "WEIR_KAFKA_CLIENT_ID",
      schema: kafkaName,
      default: "weir",
      unit: "text",
      description: "The client id that brokers use for logs and quotas.",
    },
    tls: {
      name: "WEIR_KAFKA_TLS",
      schema: flag,
      default: "false",
      unit: "true or false",
      description: "Whether to connect to the brokers over TLS. Their certificates are verified.",
    },
    ca: {
      name: "WEIR_KAFKA_CA_FILE",
      schema: file,
      unit: "path",
      description:
        "The brokers' certificate authority in PEM, if it is a private one. Requires WEIR_KAFKA_TLS.",
    },
    saslMechanism: {
      name: "WEIR_KAFKA_SASL_MECHANISM",
      schema: oneOf("plain", "scram-sha-256", "scram-sha-512"),
      unit: "word",
      description:
        "The SASL mechanism: plain, scram-sha-256 or scram-sha-512. If unset, Weir does not authenticate.",
    },
    username: {
      name: "WEIR_KAFKA_USERNAME",
      schema: text,
      unit: "text",
      description: "The SASL user name. Requires WEIR_KAFKA_SASL_MECHANISM.",
    },
    password: {
      name: "WEIR_KAFKA_PASSWORD",
      schema: text,
      unit: "text",
      secret: true,
      description: "The SASL password.",
    },
    connectTimeoutMs: {
      name: "WEIR_KAFKA_CONNECT_TIMEOUT",
      schema: duration("100ms", "5m"),
      default: "3s",
      unit: "duration",
      description: "How long to wait for a connection to a broker.",
    },
    requestTimeoutMs: {
      name: "WEIR_KAFKA_REQUEST_TIMEOUT",
      schema: duration("1s", "5m"),
      default: "10s",
      unit: "duration",
      description: "How long to wait for a broker's response.",
    },
  },
  rules: [
    {
      keys: ["ca", "tls"],
      check({ ca, tls }, report) {
        if (ca !== undefined && !tls) report("WEIR_KAFKA_CA_FILE", "needs WEIR_KAFKA_TLS=true");
      },
    },
    {
      keys: ["saslMechanism", "username", "password"],
      check({ saslMechanism: mechanism, username, password }, report) {
        const login = [
          ["WEIR_KAFKA_USERNAME", username],
          ["WEIR_KAFKA_PASSWORD", password],
        ] as const;
        for (const [name, value] of login) {
          if (mechanism === undefined && value !== undefined) report(name, "needs WEIR_KAFKA_SASL_MECHANISM");
          if (mechanism !== undefined && value === undefined)
            report(name, "is required when WEIR_KAFKA_SASL_MECHANISM is set");
        }
      },
    },
  ],
  build({ tls, ca, saslMechanism: mechanism, username, password, ...values }) {
    const sasl =
      mechanism === undefined || username === undefined || password === undefined
        ? undefined
        : { mechanism, username, password };
    return { ...values, tls: tls ? { ca } : undefined, sasl };
  },
};
