import { existsSync, rmSync } from "node:fs";
import { basename, join, resolve } from "node:path";

import { isAssertion } from "../../lib/json-schema/not-a-schema.ts";
import { UsageError } from "../command/usage-error.ts";
import {
  filesBelow,
  isDocument,
  isFolder,
  isYaml,
  readDocument,
  reading,
  readText,
  writeText,
} from "../files/documents.ts";
import { isObject } from "../files/exact-json.ts";
import { updateYaml } from "../files/yaml.ts";
import { withoutControls } from "../output/control-characters.ts";
import { bundleSchema } from "./bundle.ts";
import {
  changedFields,
  type Definition,
  formatDefinition,
  isTypeFile,
  textOf,
  toDefinition,
  toMembers,
} from "./definition.ts";
import { isModule, type ModuleDefinition, readModule } from "./module.ts";

/** A definition and the path of its file. Its schema is converted and bundled. */
export interface DefinitionFile extends ModuleDefinition {
  readonly path: string;
}

/** The types in some files and folders. */
export interface Definitions {
  /** In the order of their types. */
  readonly files: readonly DefinitionFile[];
  /** The files that were not read, any of which might be meant for a type. */
  readonly skipped: readonly { readonly path: string; readonly reason: string }[];
}

/** Git on Windows cannot check out a file with such a name, whatever follows the dot. */
const WINDOWS_DEVICE = /^(con|prn|aux|nul|com\d|lpt\d)(\.|$)/i;
/** Documentation, and what Windows puts into folders. */
const NEVER_A_TYPE = /\.md$|^(readme|licen[cs]e|codeowners)(\.txt)?$|^(thumbs\.db|desktop\.ini)$/i;
const SCHEMA_MEMBERS = new Set(["$schema", "$id", "$defs", "definitions", "components"]);

/**
 * Reads the given files, and the JSON and YAML files in and below the given folders that are not hidden. A file that a
 * $ref points to is a part of that schema, and not a type. A module is run only if it is given by name.
 *
 * @throws UsageError if one cannot be read, or two have the same type.
 */
export async function readDefinitions(paths: readonly string[]): Promise<Definitions> {
  const proto = paths.find((path) => path.endsWith(".proto") && !isFolder(path));
  if (proto !== undefined)
    throw new UsageError(
      `Cannot read types from ${withoutControls(proto)}. Generate its code with protoc-gen-es, and name a module that maps event types to its messages: export const schemas = { … }`,
    );
  const given = new Set(paths.filter((path) => !isFolder(path) && !isModule(path)).map((path) => join(path)));
  const found = paths.filter(isFolder).flatMap((folder) => [...filesBelow(folder)]);
  const others = found.filter((path) => !given.has(path) && !isDocument(path));
  const documents = new Map(
    [...given, ...found.filter(isDocument)].map((path) => [path, readDocument(path)]),
  );

  const schemas = new Map<string, unknown>();
  const referred = new Set<string>();
  for (const [path, document] of documents) {
    if (!isObject(document) || !isObject(document["schema"])) continue;
    const { schema, files } = await bundleSchema(document["schema"], path);
    schemas.set(path, schema);
    for (const file of files) referred.add(file);
  }
  const rest = [...documents].filter(([path]) => !referred.has(resolve(path)));
  // In a folder without types, such files were probably meant for them, which deserves an error.
  const unused = rest.some(([, document]) => isTypeFile(document))
    ? rest.filter(([path, document]) => !given.has(path) && isPlainSchema(document))
    : [];

  const files = rest
    .filter((each) => !unused.includes(each))
    .map(([path, document]) => ({
      ...reading(path, () => toDefinition(document)),
      ...(schemas.has(path) && { schema: textOf(schemas.get(path)) }),
      path,
    }));
  for (const path of paths.filter(isModule))
    for (const definition of await readModule(path)) files.push({ ...definition, path });

  const byType = new Map<string, DefinitionFile>();
  for (const file of files) {
    const other = byType.get(file.type);
    if (other !== undefined)
      throw new UsageError(
        withoutControls(`${other.path} and ${file.path} have the same type. Remove one of them.`),
      );
    byType.set(file.type, file);
  }
  return {
    files: [...byType.values()].toSorted((a, b) => Buffer.compare(Buffer.from(a.type), Buffer.from(b.type))),
    skipped: [
      ...others
        .filter((path) => !NEVER_A_TYPE.test(basename(path)))
        .map((path) => ({ path, reason: "its name does not end in .json, .yaml or .yml" })),
      ...unused.map(([path]) => ({ path, reason: "it is a schema that no type refers to" })),
    ],
  };
}

/** Like `readDefinitions`, and names each skipped file and omitted rule on standard error. */
export async function readAndReport(paths: readonly string[]): Promise<Definitions> {
  const definitions = await readDefinitions(paths);
  for (const { path, reason } of definitions.skipped)
    process.stderr.write(`Skipped ${withoutControls(path)}: ${reason}.\n`);
  for (const { type, omitted = [] } of definitions.files) {
    const note = `Note: the schema of ${type} leaves out what JSON Schema cannot express: ${omitted.join(", ")}.`;
    if (omitted.length > 0) process.stderr.write(`${withoutControls(note)}\n`);
  }
  return definitions;
}

/**
 * Makes a folder agree with the definitions. A type keeps its file, wherever it is, and only the members that differ are
 * changed. Returns the paths that were written, and those of the other types, which are deleted if `prune` is set.
 */
export async function writeDefinitions(
  folder: string,
  definitions: readonly Definition[],
  prune: boolean,
): Promise<{ readonly written: readonly string[]; readonly others: readonly string[] }> {
  if (isModule(folder)) throw new UsageError("Types cannot be written to a module. Name a folder.");
  const present = existsSync(folder) ? (await readAndReport([folder])).files : [];
  const files = new Map(present.map((file) => [file.type, file]));
  // In lower case, because some file systems ignore case.
  const taken = new Set((isFolder(folder) ? [...filesBelow(folder)] : []).map((path) => path.toLowerCase()));
  const written: string[] = [];
  for (const definition of definitions) {
    const file = files.get(definition.type);
    files.delete(definition.type);
    if (file !== undefined && changedFields(file, definition).length === 0) continue;
    const path = file?.path ?? unusedPath(folder, definition.type, taken);
    writeText(path, file === undefined ? formatDefinition(definition) : updatedText(file, definition));
    taken.add(path.toLowerCase());
    written.push(path);
  }
  const others = [...files.values()].map(({ path }) => path);
  if (prune) for (const path of others) rmSync(path);
  return { written, others };
}

/** A schema that has not changed keeps its draft and its references to other files. */
function updatedText(file: DefinitionFile, definition: Definition): string {
  const { path } = file;
  const wanted = toMembers(definition);
  const members = { ...(readDocument(path) as Record<string, unknown>) };
  for (const field of changedFields(file, definition)) {
    if (field in wanted) members[field] = wanted[field];
    else delete members[field];
  }
  if (isYaml(path)) return reading(path, () => updateYaml(readText(path), members));
  return `${JSON.stringify({ ...wanted, ...members }, null, 2)}\n`;
}

function isPlainSchema(document: unknown): boolean {
  if (!isObject(document) || isTypeFile(document) || "schema" in document) return false;
  return Object.keys(document).some((key) => SCHEMA_MEMBERS.has(key) || (key !== "type" && isAssertion(key)));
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
