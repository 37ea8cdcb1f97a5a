/** @module-tag kafka */
import { describe } from "vitest";

import { describeLogins } from "./logins.suite.ts";
import { useClient, useSecuredBroker } from "./fixture.ts";

const shared = useSecuredBroker();

describe("platformatic", () => {
  describeLogins(useClient(shared, "platformatic"));
});
