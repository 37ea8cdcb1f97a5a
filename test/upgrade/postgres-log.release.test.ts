import { isAtLeast, LATEST_RELEASE, VERSIONS } from "../support/programs/released.ts";
import { describeRollingUpgrades, SUPPORTED } from "./rolling.suite.ts";
import { describeUpgrades } from "./upgrade.suite.ts";

// Releases before 0.4.0 need Kafka, and the slow tier has the latest one.
const versions = VERSIONS.filter((version) => isAtLeast(version, "0.4.0") && version !== LATEST_RELEASE);

describeUpgrades(versions);
// The slow tier has the oldest one.
describeRollingUpgrades(SUPPORTED.slice(1));
