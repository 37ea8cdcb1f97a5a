import { globSync } from "node:fs";
import { type DescMethod, type DescService } from "@bufbuild/protobuf";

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
