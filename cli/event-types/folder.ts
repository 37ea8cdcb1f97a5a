import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

import { UsageError } from "../command/usage-error.ts";
import { withoutControls } from "../output/control-characters.ts";
import { OutputError } from "../output/output.ts";
import { type Definition, formatDefinition, listChanges, parseDefinition } from "./definition.ts";

/** A definition and the path of its file. */
export interface DefinitionFile extends Definition {
  readonly path: string;
}

/** Git on Windows cannot check out a file with such a name, whatever follows the dot. */
const WINDOWS_DEVICE = /^(con|prn|aux|nul|com\d|lpt\d)(\.|$)/i;
/** Such as an editor's settings and lock files, and the ._ files of macOS. */
const HIDDEN = /(^|[/\\])\./;

/**
 * Reads the given files, and the .json files in and below the given folders that are not hidden. Returns them in the order of their types.
 *
 * @throws UsageError if one cannot be read, or two have the same type.
 */
export function readDefinitions(paths: readonly string[]): readonly DefinitionFile[] {
  const byType = new Map<string, DefinitionFile>();
  for (const path of new Set(paths.flatMap(filesAt))) {
    const definition = reading(path, () => parseDefinition(readText(path)));
    const other = byType.get(definition.type);
    if (other !== undefined)
      throw new UsageError(
        withoutControls(`${other.path} and ${path} have the same type. Remove one of them.`),
      );
    byType.set(definition.type, { ...definition, path });
  }
  return [...byType.values()].toSorted((a, b) => Buffer.compare(Buffer.from(a.type), Buffer.from(b.type)));
}

/** Reads a text file without its byte order mark, or throws a UsageError. */
export function readText(path: string): string {
  return reading(path, () => {
    const bytes = readFileSync(path);
    // Windows PowerShell writes UTF-16 when the output of `weir types infer` is redirected.
    const encoding = bytes[0] === 0xff && bytes[1] === 0xfe ? "utf-16le" : "utf-8";
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  });
}

/** Writes a file and its folders, or throws an OutputError. */
export function writeText(path: string, text: string): void {
  try {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text);
  } catch (error) {
    throw new OutputError(`Cannot write ${path}: ${(error as Error).message}`);
  }
}

/**
 * Makes a folder agree with the definitions. A type keeps its file, wherever it is, and an unchanged file is not touched.
 * Returns the paths that were written, and those of the other types, which are deleted if `prune` is set.
 */
export function writeDefinitions(
  folder: string,
  definitions: readonly Definition[],
  prune: boolean,
): { readonly written: readonly string[]; readonly others: readonly string[] } {
  const files = new Map(
    (existsSync(folder) ? readDefinitions([folder]) : []).map((file) => [file.type, file]),
  );
  // In lower case, because some file systems ignore case.
  const taken = new Set([...files.values()].map(({ path }) => path.toLowerCase()));
  const written: string[] = [];
  for (const definition of definitions) {
    const file = files.get(definition.type);
    files.delete(definition.type);
    if (file !== undefined && listChanges(file, definition).length === 0) continue;
    const path = file?.path ?? unusedPath(folder, definition.type, taken);
    writeText(path, formatDefinition(definition));
    taken.add(path.toLowerCase());
    written.push(path);
  }
  const others = [...files.values()].map(({ path }) => path);
  if (prune) for (const path of others) rmSync(path);
  return { written, others };
}

function unusedPath(folder: string, type: string, taken: ReadonlySet<string>): string {
  const stem = type
    .replace(/^[.-]|[^\w.-]/g, "_")
    .replace(WINDOWS_DEVICE, "_$&")
    .slice(0, 100);
  for (let number = 1; ; number += 1) {
    const path = join(folder, number === 1 ? `${stem}.json` : `${stem}-${number}.json`);
    if (!taken.has(path.toLowerCase())) return path;
  }
}

function filesAt(path: string): readonly string[] {
  return reading(path, () => {
    if (!statSync(path).isDirectory()) return [join(path)];
    const names = readdirSync(path, { recursive: true, encoding: "utf8" });
    return names
      .filter((name) => /\.json$/i.test(name) && !HIDDEN.test(name))
      .map((name) => join(path, name));
  });
}

function reading<T>(path: string, read: () => T): T {
  try {
    return read();
  } catch (error) {
    if (error instanceof UsageError) throw error;
    const { code, message } = error as NodeJS.ErrnoException;
    const problem = code === "ENOENT" ? "There is no such file or folder." : message;
    throw new UsageError(withoutControls(`${path}: ${problem}`));
  }
}
