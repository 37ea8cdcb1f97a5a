import { statSync } from "node:fs";
import { basename, dirname, parse, resolve } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";

import { whyNotASchema } from "../../lib/json-schema/not-a-schema.ts";
import { errorIn, filesBelow, isDocument, readDocument } from "../files/documents.ts";
import { isObject, parseExact } from "../files/exact-json.ts";
import { isTypeFile } from "./definition.ts";
import { createNamer } from "./draft-07.ts";
import { convertOlderDraft, convertTo2020, DRAFT_2020, draftOf } from "./older-drafts.ts";
import { indexSchema, resolveUri, type Schema, type SchemaIndex, withoutFragment } from "./references.ts";

/** A schema as Weir takes it, and the absolute paths of the other files that it refers to. */
export interface Bundle {
  readonly schema: unknown;
  readonly files: readonly string[];
}

interface SchemaFile {
  readonly path: string;
  readonly root: unknown;
  readonly index: SchemaIndex;
  /** Its `$schema` before the conversion. A file without one has that of the file that refers to it. */
  readonly draft: unknown;
}

/** A reference often leaves out the file's extension. */
const EXTENSIONS = ["", ".json", ".yaml", ".yml"];
/** How many files are searched for an $id. */
const MAX_SEARCHED = 5_000;

/**
 * Makes one schema of a draft that Weir takes, from a schema of any draft and the local files that it refers to. A schema
 * that needs neither stays as it is. So does a $ref that is not found, for the compiler to report. Nothing is fetched.
 *
 * @param path the file that the schema is in.
 * @throws UsageError
 */
export async function bundleSchema(written: unknown, path: string): Promise<Bundle> {
  const files: SchemaFile[] = [];
  const add = async (file: string, root: unknown, inherited?: unknown): Promise<SchemaFile> => {
    const draft = (isObject(root) ? root["$schema"] : undefined) ?? inherited;
    if (isObject(root) && draft !== undefined) (root as Schema)["$schema"] = draft;
    await convertOlderDraft(root).catch((error: unknown) => Promise.reject(errorIn(file, error)));
    const index = indexSchema(root, pathToFileURL(file).href);
    files.push({ path: resolve(file), root, index, draft });
    return files.at(-1)!;
  };
  const main = await add(path, copyOf(written));

  const fileOf = new Map<Schema, SchemaFile>();
  const findById = createIdFinder();
  // Reading one may add more, which the loop then reaches.
  for (const file of files) {
    for (const { schema, base } of file.index.subschemas) {
      const { $ref } = schema;
      if (typeof $ref !== "string") continue;
      const uri = withoutFragment(resolveUri($ref, base));
      let target = [file, ...files].find(({ index }) => index.has(uri));
      if (target === undefined) {
        const found = findByPath($ref, file.path) ?? findById(uri, [file.path, main.path]);
        if (found === undefined) continue;
        target =
          files.find((each) => each.path === found) ?? (await add(found, readShared(found), file.draft));
      }
      fileOf.set(schema, target);
    }
  }
  const schema = files.length === 1 ? main.root : merge(files, fileOf);
  return { schema, files: files.slice(1).map((file) => file.path) };
}

function readShared(path: string): unknown {
  const root = readDocument(path);
  if (isTypeFile(root))
    throw errorIn(
      path,
      new Error("A $ref points to this type's file. Move what is shared to a file of its own."),
    );
  return root;
}

function findByPath(reference: string, from: string): string | undefined {
  try {
    const [url, base] = [new URL(reference, pathToFileURL(from)), pathToFileURL(from)];
    // Windows would read it from that host.
    if (url.host !== base.host) return undefined;
    const path = fileURLToPath(url);
    return EXTENSIONS.map((extension) => path + extension).find(
      (each) => isDocument(each) && statSync(each, { throwIfNoEntry: false })?.isFile(),
    );
  } catch {
    // It is not a path.
    return undefined;
  }
}

/** Returns a function that finds the file with an $id, beside or below the given files. */
function createIdFinder(): (uri: string, near: readonly string[]) => string | undefined {
  const ids = new Map<string, string | undefined>();
  return (uri, near) => {
    for (const folder of new Set(near.map((path) => dirname(path)))) {
      for (const path of filesBelow(folder)) {
        if (!ids.has(path) && ids.size === MAX_SEARCHED) return undefined;
        const id = ids.getOrInsertComputed(path, () => (isDocument(path) ? idOf(path) : undefined));
        if (id === uri) return path;
      }
    }
    return undefined;
  };
}

function idOf(path: string): string | undefined {
  try {
    const root = readDocument(path);
    const id = isObject(root) ? (root["$id"] ?? root["id"]) : undefined;
    return typeof id === "string" ? withoutFragment(resolveUri(id, pathToFileURL(path).href)) : undefined;
  } catch {
    // It may have nothing to do with the schema.
    return undefined;
  }
}

/**
 * Copies what the first file uses of the others into its $defs. The result has only JSON pointers, which the console and
 * other tools can follow, and no path of this machine.
 *
 * json-schema-ref-parser 16 cannot do this: where files refer to each other in cycles, it can write pointers to nowhere.
 */
function merge(files: readonly SchemaFile[], fileOf: ReadonlyMap<Schema, SchemaFile>): Schema {
  for (const { path, root } of files) {
    const draft = isObject(root) ? draftOf(root) : "2020-12";
    if (draft === undefined) throw errorIn(path, new Error("Its $schema is not a draft from 04 to 2020-12."));
    if (draft === "07") convertTo2020(root as Schema);
  }
  const root = files[0]!.root as Schema;
  const own = { ...(root["$defs"] as Schema | undefined) };
  const targets = pointToDefinitions(files, fileOf, createNamer(Object.keys(own)));

  const used = new Map<string, unknown>();
  const queue: unknown[] = [root];
  for (const each of queue) {
    for (const { schema } of indexSchema(each).subschemas) {
      const target = targets.get(schema["$ref"]);
      if (target === undefined || used.has(target.name)) continue;
      const copy = copyOf(target.value);
      // Those that are used are targets themselves.
      if (isObject(copy)) for (const keyword of ["$defs", "definitions"]) delete (copy as Schema)[keyword];
      used.set(target.name, copy);
      queue.push(copy);
    }
  }
  return { $schema: DRAFT_2020, ...root, $defs: { ...own, ...Object.fromEntries(used) } };
}

/** Rewrites each $ref, in place, as a pointer from the first file. Returns what is in other files, by its new $ref. */
function pointToDefinitions(
  files: readonly SchemaFile[],
  fileOf: ReadonlyMap<Schema, SchemaFile>,
  claim: (text: string) => string,
): ReadonlyMap<unknown, { readonly name: string; readonly value: unknown }> {
  // Again, because converting may have moved subschemas.
  const indexes = new Map(files.map((file) => [file, indexSchema(file.root, pathToFileURL(file.path).href)]));
  const names = new Map<unknown, string>();
  for (const [file, { subschemas }] of indexes) {
    for (const { schema, base } of subschemas) {
      if ("$dynamicRef" in schema)
        throw errorIn(
          file.path,
          new Error("A schema with $dynamicRef or $recursiveRef must be in one file."),
        );
      for (const keyword of ["$schema", "$id", "$anchor"]) delete schema[keyword];
      const { $ref } = schema;
      if (typeof $ref !== "string") continue;
      const target = fileOf.get(schema);
      const found = target && locate(indexes.get(target)!, target.path, resolveUri($ref, base));
      if (target === undefined || found === undefined) {
        // It must not find something else in the merged schema.
        if ($ref.startsWith("#")) schema["$ref"] = basename(file.path) + $ref;
      } else if (target === files[0]) schema["$ref"] = found.pointer;
      else {
        const isWhole = found.pointer === "#";
        const problem = isWhole && target !== file ? whyNotASchema(found.value) : undefined;
        if (problem !== undefined) throw errorIn(target.path, new Error(problem));
        if (!names.has(found.value))
          names.set(found.value, claim(isWhole ? parse(target.path).name : found.pointer.split("/").at(-1)!));
        schema["$ref"] = `#/$defs/${names.get(found.value)}`;
      }
    }
  }
  return new Map([...names].map(([value, name]) => [`#/$defs/${name}`, { name, value }]));
}

function copyOf(value: unknown): unknown {
  return parseExact(JSON.stringify(value));
}

/** A file that was found by its path may have another URI than the reference. */
function locate(index: SchemaIndex, path: string, uri: string): ReturnType<SchemaIndex["find"]> {
  const base = index.subschemas[0]?.base ?? pathToFileURL(path).href;
  return index.find(index.has(uri) ? uri : `${base}#${uri.split("#")[1] ?? ""}`);
}
