import {
  type ClientCertificate,
  clientCertificateOf,
  LOGIN_RULES,
  LOGIN_SETTINGS,
  type SaslLogin,
  saslLoginOf,
} from "./kafka-login.ts";
import { duration, file, flag, hostPort, eventLogName, listOf, oneOf } from "../schemas.ts";
import { defineGroup } from "../setting.ts";

/** How to connect to the brokers. Times are in milliseconds. */
export interface KafkaConfig {
  readonly client: "kafkajs" | "platformatic";
  /** Bootstrap brokers as `host:port`. Empty if the event log is in PostgreSQL. */
  readonly brokers: readonly string[];
  /** Identifies this client in broker logs and quotas. */
  readonly clientId: string;
  /** Undefined for plain TCP. */
  readonly tls:
    | {
        /** The brokers' certificate authority in PEM. Undefined means the public ones. */
        readonly ca: string | undefined;
        /** Returns the current client certificate. Never throws. */
        readonly clientCertificate?: (() => ClientCertificate) | undefined;
      }
    | undefined;
  readonly sasl: SaslLogin | undefined;
  readonly connectTimeoutMs: number;
  /** How long a broker may take to respond to one request. */
  readonly requestTimeoutMs: number;
}

/** The settings behind {@link KafkaConfig}. */
export const KAFKA = defineGroup({
  title: "Kafka",
  settings: {
    client: {
      name: "WEIR_KAFKA_CLIENT",
      advanced: true,
      schema: oneOf("platformatic", "kafkajs"),
      default: "platformatic",
      unit: "word",
      description:
        "The Kafka client library: platformatic or kafkajs. Workers that use different libraries can share a consumer group.",
    },
    brokers: {
      name: "WEIR_KAFKA_BROKERS",
      schema: listOf(hostPort).refine((brokers) => brokers.length > 0, "must name at least one broker"),
      unit: "list of host:port",
      description:
        "The bootstrap brokers, such as kafka-1:9092,kafka-2:9092. If unset, the event log is in PostgreSQL. The first migration records which event log is used, and every process must agree.",
    },
    clientId: {
      name: "WEIR_KAFKA_CLIENT_ID",
      advanced: true,
      schema: eventLogName,
      default: "weir",
      unit: "text",
      description: "The client id that brokers use for logs and quotas.",
    },
    tls: {
      name: "WEIR_KAFKA_TLS",
      schema: flag,
      default: "false",
      protects: true,
      unit: "true or false",
      description: "Whether to connect to the brokers over TLS. Their certificates are verified.",
    },
    ca: {
      name: "WEIR_KAFKA_CA_FILE",
      schema: file,
      unit: "path",
      description:
        "The brokers' certificate authority in PEM, if it is a private authority. Requires WEIR_KAFKA_TLS.",
    },
    ...LOGIN_SETTINGS,
    connectTimeoutMs: {
      name: "WEIR_KAFKA_CONNECT_TIMEOUT",
      advanced: true,
      schema: duration("100ms", "5m"),
      default: "3s",
      unit: "duration",
      description: "How long to wait for a connection to a broker.",
    },
    requestTimeoutMs: {
      name: "WEIR_KAFKA_REQUEST_TIMEOUT",
      advanced: true,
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
    ...LOGIN_RULES,
  ],
  build(values, report): KafkaConfig {
    const { client, brokers = [], clientId, ca, connectTimeoutMs, requestTimeoutMs } = values;
    const tls = values.tls ? { ca, clientCertificate: clientCertificateOf(values, report) } : undefined;
    return { client, brokers, clientId, tls, sasl: saslLoginOf(values), connectTimeoutMs, requestTimeoutMs };
  },
});
