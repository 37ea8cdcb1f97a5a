import { startOlderKafka } from "../../../dev/broker/older/kafka.ts";
import { testTruncation } from "./truncation.suite.ts";

// After a kill, the next start waits for the previous session to expire.
const KRAFT = { "broker.session.timeout.ms": "3000", "broker.heartbeat.interval.ms": "500" };
const ZOOKEEPER = { "zookeeper.session.timeout.ms": "6000" };

for (const version of ["3.7.2", "3.9.1", "4.0.0"])
  testTruncation(
    `Kafka ${version} on KRaft`,
    () => startOlderKafka({ version, mode: "KRaft", settings: KRAFT }),
    { keepsEpochs: version.startsWith("3.") },
  );

for (const [version, more] of [
  ["2.8.2", {}],
  ["3.4.1", {}],
  // Its topics have no ids.
  ["3.9.1", { "inter.broker.protocol.version": "2.7" }],
] as const)
  testTruncation(
    `Kafka ${version} on ZooKeeper`,
    () => startOlderKafka({ version, mode: "ZooKeeper", settings: { ...ZOOKEEPER, ...more } }),
    { keepsEpochs: true },
  );
