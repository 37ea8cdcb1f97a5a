import { create, type DescService } from "@bufbuild/protobuf";
import { expect, test } from "vitest";
import * as admin from "./admin.ts";

const services = (Object.values(admin) as DescService[]).filter(({ kind }) => kind === "service");

test.each(services)("toApiJson converts a response of $name", ({ methods }) => {
  expect(admin.toApiJson(create(methods[0]!.output))).toBeTypeOf("object");
});
