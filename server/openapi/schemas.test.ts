import { create, createFileRegistry } from "@bufbuild/protobuf";
import { FieldDescriptorProto_Type, FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
import { expect, test } from "vitest";

import { createSchemas } from "./schemas.ts";

/** The schemas of a message `Sample` with these fields. */
function schemasOf(...names: readonly string[]) {
  const field = names.map((name, index) => ({
    name,
    jsonName: name,
    number: index + 1,
    type: FieldDescriptorProto_Type.STRING,
  }));
  const file = create(FileDescriptorProtoSchema, {
    name: "sample.proto",
    syntax: "proto3",
    messageType: [{ name: "Sample", field }],
  });
  const schemas = createSchemas();
  schemas.of(createFileRegistry(file, () => undefined).getMessage("Sample")!);
  return schemas.all();
}

const TEXT = { type: "string", description: "" };

test.each(["has_api_key", "get_api_key", "set_api_key", "get_api_key_ok", "api_key_ok"])(
  "puts %s into a parent schema only beside api_key, with whose methods it collides in Go",
  (name) => {
    expect(schemasOf("api_key", name)).toEqual({
      Sample: {
        description: "",
        allOf: [
          { type: "object", properties: { api_key: TEXT } },
          { $ref: "#/components/schemas/Sample.Base" },
        ],
      },
      "Sample.Base": { type: "object", properties: { [name]: TEXT }, "x-parent": true },
    });
    expect(Object.keys(schemasOf("api", name))).toEqual(["Sample"]);
  },
);
