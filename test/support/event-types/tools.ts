import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { promisify } from "node:util";

import { type MessageInterface, Parser } from "@asyncapi/parser";
import { expect, onTestFinished } from "vitest";

const ROOT = join(import.meta.dirname, "../../..");

/** Creates a folder with these files, for the running test. A value that is not text is written as JSON. */
export function folderWith(files: Readonly<Record<string, unknown>> = {}): string {
  const folder = mkdtempSync(join(tmpdir(), "weir-types-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), typeof content === "string" ? content : JSON.stringify(content));
  }
  return folder;
}

/** Compiles TypeScript files with `tsc --strict` against the SDK's sources, and returns the errors. */
export async function compileErrors(files: Readonly<Record<string, string>>): Promise<string> {
  const compilerOptions = {
    strict: true,
    noEmit: true,
    module: "nodenext",
    lib: ["esnext", "dom"],
    types: ["node"],
    typeRoots: [join(ROOT, "node_modules/@types")],
    skipLibCheck: true,
    allowImportingTsExtensions: true,
    paths: { "@weir/sdk": [join(ROOT, "sdk/index.ts")], "@weir/sdk/*": [join(ROOT, "sdk/*.ts")] },
  };
  const folder = folderWith({
    ...files,
    "package.json": { type: "module" },
    "tsconfig.json": { compilerOptions },
  });
  symlinkSync(join(ROOT, "node_modules"), join(folder, "node_modules"));
  return promisify(execFile)(join(ROOT, "node_modules/.bin/tsc"), ["-p", folder]).then(
    () => "",
    (error: Error & { readonly stdout: string }) => error.stdout || error.message,
  );
}

/** Parses an AsyncAPI document with the official parser, expects no errors, and returns its messages. */
export async function expectAsyncApi(text: string): Promise<readonly MessageInterface[]> {
  const { document, diagnostics } = await new Parser().parse(text);
  const errors = diagnostics.filter(({ severity }) => Number(severity) === 0);
  expect(errors.map(({ path, message }) => `${path.join("/")}: ${message}`)).toEqual([]);
  expect(document!.version()).toBe("3.0.0");
  return document!.allMessages().all();
}
