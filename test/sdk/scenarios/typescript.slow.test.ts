import { INSTALLED_LIBRARIES } from "../../support/outbox/inbox-libraries.ts";
import { INBOX_SCENARIOS } from "./inbox-table.ts";
import { testScenarios } from "./runner.suite.ts";
import { SCENARIOS } from "./table.ts";
import { variantOf } from "./typescript.ts";

testScenarios(
  INSTALLED_LIBRARIES.map((library) =>
    variantOf(library, library === "pg" ? [...INBOX_SCENARIOS, ...SCENARIOS] : []),
  ),
);
