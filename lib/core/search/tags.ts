import { type CloudEvent } from "../event.ts";

/** The comma-separated values of the `tags` extension, in order, trimmed and without empty values. */
export function tagsOf(event: CloudEvent): string[] {
  const tags = event.extensions.get("tags")?.split(",") ?? [];
  return tags.map((tag) => tag.trim()).filter((tag) => tag !== "");
}
