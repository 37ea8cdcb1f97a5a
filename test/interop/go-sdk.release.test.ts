/** @module-tag kafka */
import { OF_GO } from "./expectations.ts";
import { offer } from "../support/programs/toolchains.ts";
import { prepareGo } from "./peer-programs.ts";
import { COMMON, describeSdks } from "./sdks.suite.ts";

const GO = "Go's sdk-go 2.16.2";

describeSdks([
  {
    name: GO,
    offer: await offer(GO, prepareGo),
    sends: [
      ...COMMON,
      "Kafka structured JSON",
      "HTTP batch JSON",
      "HTTP structured protobuf",
      "Kafka structured protobuf",
    ],
    reads: [...COMMON, "HTTP batch JSON", "HTTP structured protobuf"],
    expectations: OF_GO,
  },
]);
