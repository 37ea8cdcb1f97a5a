/** @module-tag kafka */
import { OF_JAVASCRIPT, OF_PYTHON } from "./expectations.ts";
import { javascript } from "./javascript.ts";
import { offer } from "../support/programs/toolchains.ts";
import { preparePython } from "./peer-programs.ts";
import { COMMON, describeSdks } from "./sdks.suite.ts";

const PYTHON = "Python's cloudevents 2.2.0";

describeSdks([
  {
    name: "npm's cloudevents 10.0.0",
    offer: { peer: javascript },
    sends: [...COMMON, "Kafka structured JSON", "HTTP batch JSON"],
    reads: [...COMMON, "HTTP batch JSON"],
    expectations: OF_JAVASCRIPT,
  },
  {
    name: PYTHON,
    offer: await offer(PYTHON, preparePython),
    sends: [...COMMON, "Kafka structured JSON"],
    reads: COMMON,
    expectations: OF_PYTHON,
  },
]);
