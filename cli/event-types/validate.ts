import { whyNotASchema } from "../../lib/json-schema/not-a-schema.ts";
import { invalidFile } from "../files/documents.ts";
import { type DefinitionFile } from "./folder.ts";

/** Throws the UsageError that pushing would, without a server, if a file's schema cannot be used. */
export async function requireUsableSchemas(
  files: readonly Pick<DefinitionFile, "path" | "schema">[],
): Promise<void> {
  // Loaded here because its libraries would slow down the other subcommands.
  const { compileSchema } = await import("../../lib/json-schema/compile.ts");
  for (const { path, schema } of files) {
    try {
      if (schema !== "") compileSchema(schema);
    } catch (error) {
      throw invalidFile(path, [`schema: ${(error as Error).message}`]);
    }
  }
}

/** Throws a UsageError if a file has another kind of document in place of a schema, which every event would match. */
export function rejectNonSchemas(files: readonly Pick<DefinitionFile, "path" | "schema">[]): void {
  for (const { path, schema } of files) {
    const problem = schema === "" ? undefined : whyNotASchema(JSON.parse(schema));
    if (problem !== undefined) throw invalidFile(path, [`schema: ${problem}`]);
  }
}
