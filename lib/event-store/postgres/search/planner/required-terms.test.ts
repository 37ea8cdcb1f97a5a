import { expect, test } from "vitest";

import { type CloudEvent } from "#core/event.ts";
import { parseFilter } from "#core/filter/parse.ts";
import { termsOf } from "#core/search/terms.ts";

import { requiredTerms } from "./required-terms.ts";

const event = (name: string, value: string): CloudEvent => ({
  id: "a",
  source: "/a",
  type: "a",
  subject: undefined,
  time: undefined,
  datacontenttype: undefined,
  dataschema: undefined,
  extensions: new Map([[name, value]]),
  data: undefined,
});

const EXTENSIONS = ["attempt", "tags", "severitytext", "severitynumber"];
const SPELLINGS = ["17", "1.7e1", "170e-1", "17.0"];

test.for(EXTENSIONS)("a number in ext.%s is found in any notation", (name) => {
  const filter = parseFilter(`ext.${name} = 17`);
  const required = filter.ok && filter.value ? requiredTerms(filter.value) : undefined;
  const terms = required?.kind === "terms" ? required.all : [];
  for (const spelling of SPELLINGS)
    expect(termsOf(event(name, spelling))).toEqual(expect.arrayContaining([...terms]));
});
