/** @module-tag kafka */
import { describe } from "vitest";

import { describeBootstrapping } from "./hung-broker.suite.ts";
import { describeOutages, useOwnBroker } from "./outages.suite.ts";
import { describeSilentLoss } from "./silent-loss.suite.ts";

const ownBroker = useOwnBroker();

describe("silent losses", () => {
  describeSilentLoss(ownBroker);
});
describe("platformatic", () => {
  describeOutages("platformatic", ownBroker);
  describeBootstrapping("platformatic", ownBroker);
});
