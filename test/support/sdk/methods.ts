import { globSync } from "node:fs";
import { type DescMethod, type DescService } from "@bufbuild/protobuf";
import { MethodOptions_IdempotencyLevel } from "@bufbuild/protobuf/wkt";

/** Every method that proto/ defines for Weir's own services. */
export async function loadMethods(): Promise<DescMethod[]> {
  const files = globSync(`${import.meta.dirname}/../../../sdk/gen/weir/**/*_pb.ts`);
  const modules = await Promise.all(
    files.map((file) => import(file) as Promise<Record<string, DescService>>),
  );
  return modules
    .flatMap((module) => Object.values(module))
    .filter(({ kind }) => kind === "service")
    .flatMap((service) => service.methods);
}

/** Whether a method can change anything. The two exceptions only read, although proto/ does not declare that. */
export function changesSomething({ idempotency, name }: DescMethod): boolean {
  const isDeclared = idempotency === MethodOptions_IdempotencyLevel.NO_SIDE_EFFECTS;
  return !isDeclared && !["TailEvents", "ValidateEvent"].includes(name);
}
