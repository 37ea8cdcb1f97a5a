/** @module-tag kafka */
import { describe } from "vitest";

import { describeLogins } from "./logins.ts";
import { useClient, useSecuredBroker } from "./suite.ts";

const shared = useSecuredBroker();

describe("platformatic", () => {
  describeLogins(useClient(shared, "platformatic"));
});
