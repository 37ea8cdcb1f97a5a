import { LIBRARY_NAMES } from "../../support/outbox/inbox-libraries.ts";
import { installForSuite, OLDER_LIBRARIES, OLDEST_KYSELY } from "../../support/outbox/library-versions.ts";
import { testScenarios } from "./runner.suite.ts";
import { conformanceOf } from "./typescript.ts";

const folder = installForSuite(OLDER_LIBRARIES);
const oldestKysely = installForSuite(OLDEST_KYSELY);

testScenarios(
  [
    ...LIBRARY_NAMES.map((library) => conformanceOf(library, folder)),
    { ...conformanceOf("Kysely on pg", oldestKysely), name: "TypeScript with Kysely 0.27 on pg" },
  ],
  12,
);
