/** The addresses and data folder of a single-node broker. */
export interface BrokerLayout {
  /** The address that both listeners bind to. */
  readonly host: string;
  readonly port: number;
  /** The `host:port` advertised to clients. */
  readonly advertised: string;
  readonly controllerPort: number;
  readonly logDirs: string;
}

/**
 * The configuration of a single-node Kafka that is its own controller: no replication, no automatic topic creation, and
 * fast restarts.
 */
export function brokerProperties(layout: BrokerLayout): Record<string, string> {
  return {
    "process.roles": "broker,controller",
    "node.id": "1",
    listeners: `PLAINTEXT://${layout.host}:${layout.port},CONTROLLER://127.0.0.1:${layout.controllerPort}`,
    "advertised.listeners": `PLAINTEXT://${layout.advertised}`,
    "controller.listener.names": "CONTROLLER",
    "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    "inter.broker.listener.name": "PLAINTEXT",
    // A static quorum keeps the controller's port out of the data, so the port can change later.
    "controller.quorum.voters": `1@127.0.0.1:${layout.controllerPort}`,
    "log.dirs": layout.logDirs,
    "offsets.topic.replication.factor": "1",
    "offsets.topic.num.partitions": "4",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "transaction.state.log.num.partitions": "4",
    "share.coordinator.state.topic.replication.factor": "1",
    "share.coordinator.state.topic.min.isr": "1",
    "group.initial.rebalance.delay.ms": "0",
    "auto.create.topics.enable": "false",
    // By default the broker gives up after a minute, even if it is only short of CPU. Whoever starts it limits the wait.
    "initial.broker.registration.timeout.ms": "3600000",
    // After a kill, the next start waits for the previous session to expire.
    "broker.session.timeout.ms": "3000",
    "broker.heartbeat.interval.ms": "500",
  };
}

/**
 * Formats a Java properties file. `java.util.Properties.load` reads ISO-8859-1 whatever the locale, so all characters
 * except printable ASCII are escaped as UTF-16 code units.
 */
export function propertiesFile(properties: Readonly<Record<string, string>>): string {
  const escaped = (text: string): string =>
    text
      .replaceAll("\\", "\\\\")
      .replaceAll(/[^\x20-\x7e]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`)
      .replace(/^ /, "\\ ");
  return Object.entries(properties)
    .map(([key, value]) => `${key}=${escaped(value)}\n`)
    .join("");
}

/** The same configuration as environment variables for the `apache/kafka` image. `settings` override the defaults. */
export function imageEnvironment(
  layout: BrokerLayout,
  settings: Readonly<Record<string, string>> = {},
): Record<string, string> {
  return Object.fromEntries(
    Object.entries({ ...brokerProperties(layout), ...settings }).map(([key, value]) => [
      `KAFKA_${key.toUpperCase().replaceAll(".", "_")}`,
      value,
    ]),
  );
}

/** The image to use if Docker is available and Java is not. */
export const KAFKA_IMAGE = "apache/kafka:4.4.0";
