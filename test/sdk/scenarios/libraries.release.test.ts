import { LIBRARY_NAMES } from "../../support/outbox/inbox-libraries.ts";
import { testScenarios } from "./runner.suite.ts";
import { conformanceOf } from "./typescript.ts";

testScenarios(
  LIBRARY_NAMES.map((library) => conformanceOf(library)),
  12,
);
