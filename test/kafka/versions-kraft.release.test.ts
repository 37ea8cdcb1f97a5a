import { describeKafkaVersion } from "./versions.suite.ts";

for (const version of ["3.7.2", "3.9.1", "4.0.0"]) describeKafkaVersion({ version, mode: "KRaft" });
