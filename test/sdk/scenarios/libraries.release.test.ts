import { INSTALLED_LIBRARIES } from "../../support/outbox/inbox-libraries.ts";
import { installForSuite, WITH_POSTGRES_JS_3 } from "../../support/outbox/library-versions.ts";
import { testScenarios } from "./runner.suite.ts";
import { conformanceOf } from "./typescript.ts";

const folder = installForSuite(WITH_POSTGRES_JS_3);

testScenarios(
  [
    ...INSTALLED_LIBRARIES.map((library) => conformanceOf(library)),
    conformanceOf("Kysely on postgres.js", folder),
  ],
  12,
);
