import { type DescEnum, type DescMessage, type DescService } from "@bufbuild/protobuf";
import { COMMENTS } from "#gen/comments.ts";

/** The comment in proto/ on a type, or on its field, oneof, value or method. Empty if there is none. */
export function commentOn(
  type: DescService | DescMessage | DescEnum,
  member?: { readonly name: string },
): string {
  return COMMENTS[member === undefined ? type.typeName : `${type.typeName}.${member.name}`] ?? "";
}

/** Joins the texts that are not empty, as Markdown. */
export function paragraphs(...texts: readonly (string | false | undefined)[]): string {
  return texts.filter(Boolean).join("\n\n");
}
