import { INSTALLED_LIBRARIES } from "../../support/outbox/inbox-libraries.ts";
import { INBOX_SCENARIOS } from "./inbox-table.ts";
import { testScenarios } from "./runner.suite.ts";
import { SCENARIOS } from "./table.ts";
import { poolScenariosOf, variantOf } from "./typescript.ts";

const POOL_SCENARIOS = poolScenariosOf("pg").filter(({ isReleaseOnly }) => !isReleaseOnly);

testScenarios(
  INSTALLED_LIBRARIES.map((library) =>
    variantOf(library, library === "pg" ? [...POOL_SCENARIOS, ...INBOX_SCENARIOS, ...SCENARIOS] : []),
  ),
);
