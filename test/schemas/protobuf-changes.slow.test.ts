import { create, type DescMessage, toJson } from "@bufbuild/protobuf";
import { expect, test } from "vitest";

import { compareSchemas } from "#json-schema/compare/compare.ts";
import { compileSchema } from "#json-schema/compile.ts";
import { messageToJsonSchema } from "#json-schema/protobuf.ts";

import { readProtoJson } from "../../sdk/schemas/protobuf.ts";
import { compileMessages } from "./messages.ts";
import { compileOrder } from "../support/event-types/order.ts";

const textOf = (message: DescMessage): string => JSON.stringify(messageToJsonSchema(message));
const proto2 = (body: string): string => `syntax = "proto2"; message M { ${body} }`;

test.each([
  ["optional Plan plan = 1;", "PAID = 2; FREE = 1;", ["DEFAULT_CHANGED"]],
  ["optional Plan plan = 1;", "TRIAL = 3; FREE = 1; PAID = 2;", ["DEFAULT_CHANGED", "VALUE_ADDED"]],
  ["optional Plan plan = 1;", "FREE = 1; TRIAL = 3; PAID = 2;", ["VALUE_ADDED"]],
  ["optional Plan plan = 1 [default = FREE];", "PAID = 2; FREE = 1;", []],
  ["repeated Plan plan = 1;", "PAID = 2; FREE = 1;", []],
  ["oneof choice { Plan plan = 1; }", "PAID = 2; FREE = 1;", []],
])("in proto2, %s with the values %s has the findings %j", (field, values, expected) => {
  const { messages } = compileMessages(
    ["FREE = 1; PAID = 2;", values].map((each) => proto2(`enum Plan { ${each} } ${field}`)),
  );
  const { findings } = compareSchemas(textOf(messages[0]!), textOf(messages[1]!));
  expect(findings.map(({ code }) => code)).toEqual(expected);
  const [was, is] = messages.map((message) => String(Reflect.get(readProtoJson(message, "{}", []), "plan")));
  expect(was !== is).toBe(expected.includes("DEFAULT_CHANGED"));
});

test.each([
  ["RUNNING = 1; STARTED = 1; BEGUN = 1;", ["VALUE_RENAMED"]],
  ["STARTED = 1; BEGUN = 1; RUNNING = 1;", []],
])("aliases in the order %s have the findings %j", (values, expected) => {
  const { messages } = compileMessages(
    ["STARTED = 1; RUNNING = 1; BEGUN = 1;", values].map(
      (each) => `message M { enum State { option allow_alias = true; NONE = 0; ${each} } State state = 1; }`,
    ),
  );
  const { findings } = compareSchemas(textOf(messages[0]!), textOf(messages[1]!));
  expect(findings.map(({ code }) => code)).toEqual(expected);
  const [was, is] = messages.map((message) => JSON.stringify(toJson(message, create(message, { state: 1 }))));
  expect(was !== is).toBe(expected.length > 0);
});

test("a message with an Any or with extensions is not called safe", () => {
  const texts = [compileOrder(), ...compileMessages([proto2("extensions 1 to 9;")]).messages].map(textOf);
  expect(texts.map((text) => compareSchemas(text, text))).toEqual([
    { findings: [], notes: ["Could not compare the content of an Any."] },
    { findings: [], notes: ["Could not compare the extensions of M."] },
  ]);
});

test("the catalogue accepts each kind of base64 that the reader does", () => {
  const message = compileMessages(["message M { bytes one = 1; repeated bytes many = 2; }"]).messages[0]!;
  const validate = compileSchema(textOf(message));
  for (const text of ["+/8=", "-_8=", "-_8", "+/\n8"]) {
    const data = { one: text, many: [text] };
    expect(readProtoJson(message, JSON.stringify(data), [])).toMatchObject({ one: Uint8Array.of(251, 255) });
    expect(validate(data)).toEqual([]);
  }
  expect(validate({ one: "a!" })).toMatchObject([{ field: "data.one" }]);
});
