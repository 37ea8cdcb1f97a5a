import { whyNotASchema } from "../../lib/json-schema/not-a-schema.ts";
import { invalidFile } from "../files/documents.ts";
import { withoutControls } from "../output/control-characters.ts";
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

/** Says on standard error which files have something other than a schema. That is no error, because JSON Schema allows it. */
export function warnOfNonSchemas(files: readonly DefinitionFile[]): void {
  for (const { path, schema } of files) {
    const problem = schema === "" ? undefined : whyNotASchema(JSON.parse(schema));
    if (problem !== undefined)
      process.stderr.write(`${withoutControls(`Warning: ${path}: schema: ${problem}`)}\n`);
  }
}
