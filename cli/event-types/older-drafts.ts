import { isAssertion } from "../../lib/json-schema/not-a-schema.ts";
import { isObject } from "../files/exact-json.ts";
import { indexSchema, type Schema } from "./references.ts";

/** The `$schema` of the newest draft. */
export const DRAFT_2020 = "https://json-schema.org/draft/2020-12/schema";
const DRAFT_07 = "http://json-schema.org/draft-07/schema#";
const DRAFT = /^https?:\/\/json-schema\.org\/(?:draft[-/](0[467]|2019-09|2020-12)\/)?schema#?$/;

/** The draft of a schema, such as "04" or "2020-12", or undefined if it is unknown. */
export function draftOf(root: Schema): string | undefined {
  const { $schema = DRAFT_2020 } = root;
  const match = typeof $schema === "string" ? DRAFT.exec($schema) : null;
  if (match === null) return undefined;
  // Generators write the address without a version for any draft up to 07.
  return match[1] ?? (/"exclusiveM(in|ax)imum":(true|false)|"id":"/.test(JSON.stringify(root)) ? "04" : "07");
}

/** Converts, in place, draft-04 and draft-06 to draft-07, and 2019-09 to 2020-12. Any other schema stays as it is. */
export async function convertOlderDraft(root: unknown): Promise<void> {
  if (!isObject(root)) return;
  const draft = draftOf(root);
  if (draft === "2019-09") convertTo2020(root);
  if (draft === "07" && !String(root["$schema"]).includes("07")) (root as Schema)["$schema"] = DRAFT_07;
  if (draft !== "04" && draft !== "06") return;
  if (draft === "04") await convertDraft04(root);
  // These drafts ignore the siblings of a $ref, which Weir would apply.
  for (const { schema } of indexSchema(root).subschemas)
    if (typeof schema["$ref"] === "string")
      for (const keyword of Object.keys(schema))
        if (keyword !== "$ref" && isAssertion(keyword)) delete schema[keyword];
  (root as Schema)["$schema"] = DRAFT_07;
}

/** Converts, in place, draft-07 or 2019-09 to 2020-12. */
export function convertTo2020(root: Schema): void {
  const isExtensible = root["$recursiveAnchor"] === true;
  for (const { schema } of indexSchema(root).subschemas) {
    const { items, additionalItems, $ref, $recursiveRef, $recursiveAnchor } = schema;
    for (const keyword of ["additionalItems", "$recursiveRef", "$recursiveAnchor"]) delete schema[keyword];
    if (Array.isArray(items)) {
      schema["prefixItems"] = items;
      if (additionalItems === undefined) delete schema["items"];
      else schema["items"] = additionalItems;
    }
    if (typeof $ref === "string") schema["$ref"] = $ref.replace(/\/items(?=\/\d+(\/|$))/g, "/prefixItems");
    if ($recursiveAnchor === true) schema["$dynamicAnchor"] = "recursive";
    if ($recursiveRef === undefined) continue;
    if (isExtensible) schema["$dynamicRef"] = "#recursive";
    else schema["allOf"] = [schema["allOf"] ?? [], { $ref: $recursiveRef }].flat();
  }
  root["$schema"] = DRAFT_2020;
}

async function convertDraft04(root: Schema): Promise<void> {
  // The library would drop such a limit.
  for (const { schema, pointer } of indexSchema(root).subschemas)
    for (const keyword of ["exclusiveMinimum", "exclusiveMaximum"])
      if (keyword in schema && typeof schema[keyword] !== "boolean")
        throw new Error(`In draft-04, ${pointer}/${keyword} must be true or false. Correct it, or $schema.`);
  (await import("json-schema-migrate")).draft7(root);
}
