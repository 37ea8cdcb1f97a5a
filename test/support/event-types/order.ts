import { execFileSync } from "node:child_process";
import { mkdtempDisposableSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createFileRegistry, type DescMessage, type FileRegistry, fromBinary } from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";

import { folderWith } from "./tools.ts";

const MODULES = join(import.meta.dirname, "../../../node_modules");
const BUF = join(MODULES, ".bin/buf");

const PROTO = `syntax = "proto3";
package shop;
import "google/protobuf/any.proto";
import "google/protobuf/struct.proto";
import "google/protobuf/timestamp.proto";
import "google/protobuf/wrappers.proto";

enum Kind { KIND_UNSPECIFIED = 0; KIND_GIFT = 1; }
message Item { string sku = 1; uint64 cents = 2; }
message OrderPlaced {
  int32 count = 1;
  int64 weight_grams = 2;
  Kind kind = 3;
  repeated Item items = 4;
  map<string, sint64> stock = 5;
  google.protobuf.Timestamp due = 6;
  google.protobuf.Int64Value limit = 7;
  google.protobuf.Struct notes = 8;
  google.protobuf.Any extra = 9;
  oneof payment { string card = 10; Item voucher = 11; }
  OrderPlaced replaces = 12;
}`;

/** Compiles a message that has every kind of field. */
export function compileOrder(): DescMessage {
  return compileProtos({ "order.proto": PROTO }).getMessage("shop.OrderPlaced")!;
}

/** Compiles `.proto` files, given by name. */
export function compileProtos(files: Readonly<Record<string, string>>): FileRegistry {
  using folder = mkdtempDisposableSync(join(tmpdir(), "weir-proto-"));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder.path, name), text);
  const image = execFileSync(BUF, ["build", "-o", "-"], { cwd: folder.path });
  return createFileRegistry(fromBinary(FileDescriptorSetSchema, image));
}

/** Creates a folder with these files and this repository's packages, and by default that message, for the running test. */
export function projectWith(files: Readonly<Record<string, string>>): string {
  const folder = folderWith({ "package.json": { type: "module" }, "proto/order.proto": PROTO, ...files });
  symlinkSync(MODULES, join(folder, "node_modules"));
  return folder;
}

/** Generates gen/order_pb.ts from a project's proto/order.proto, with the defaults of protoc-gen-es. */
export function generateOrder(project: string): void {
  const plugins = [{ local: join(MODULES, ".bin/protoc-gen-es"), out: "gen", opt: "target=ts" }];
  execFileSync(BUF, ["generate", "proto", "--template", JSON.stringify({ version: "v2", plugins })], {
    cwd: project,
  });
}
