import { describeKafkaVersion } from "./versions.suite.ts";

describeKafkaVersion({ version: "2.8.2", mode: "ZooKeeper" });
describeKafkaVersion({ version: "3.4.1", mode: "ZooKeeper" });
// Such a broker advertises the Fetch versions that name a topic by its id, but its topics have no ids.
describeKafkaVersion(
  { version: "3.9.1", mode: "ZooKeeper", settings: { "inter.broker.protocol.version": "2.7" } },
  "whose upgrade from 2.7 was never finalised",
);
