/** @module-tag kafka */
import { describe } from "vitest";

import { describeLogins } from "./logins.ts";
import { describeRestrictions } from "./restrictions.ts";
import { useClient, useSecuredBroker } from "./suite.ts";

const shared = useSecuredBroker();

describe("platformatic", () => {
  const suite = useClient(shared, "platformatic");
  describeLogins(suite);
  describeRestrictions(suite);
});
