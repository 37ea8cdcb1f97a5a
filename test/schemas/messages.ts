import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { createFileRegistry, type DescMessage, fromBinary } from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";

import { folderWith } from "../support/event-types/tools.ts";

export const BUF: string = join(import.meta.dirname, "../../node_modules/.bin/buf");

/** Compiles each text as the file INDEX.proto with a package of its own, by default as proto3. Returns the first message of each. */
export function compileMessages(texts: readonly string[]): {
  readonly folder: string;
  readonly messages: readonly DescMessage[];
} {
  const files = texts.map((text, index) => {
    const syntax = text.startsWith("syntax") ? "" : 'syntax = "proto3";';
    const imports = ["Timestamp", "Duration"]
      .filter((name) => text.includes(name))
      .map((name) => `import "google/protobuf/${name.toLowerCase()}.proto";`)
      .join(" ");
    return [`${index}.proto`, `${syntax} ${imports} ${text} package p${index};`] as const;
  });
  const folder = folderWith(Object.fromEntries(files));
  const image = execFileSync(BUF, ["build", "--exclude-source-info", "-o", "-"], { cwd: folder });
  const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, image));
  return { folder, messages: files.map(([name]) => registry.getFile(name)!.messages[0]!) };
}
