import { createViolationCollector, type ViolationCollector } from "#core/violations.ts";
import { valueOf } from "../errors.ts";
import { readPageSize } from "./page-size.ts";

// Pages of a list that is ordered by id.

/**
 * Reads the size of a page, and the id after which it starts, or "".
 *
 * @throws ConnectError listing the violations of these fields, and those that were already collected.
 */
export function readPage(
  { pageSize, pageToken }: { readonly pageSize: number; readonly pageToken: string },
  isId: (text: string) => boolean,
  violations: ViolationCollector = createViolationCollector(),
): { readonly size: number; readonly after: string } {
  const size = readPageSize(pageSize);
  violations.addAll(size.violations);
  const after = Buffer.from(pageToken, "base64url").toString();
  if (pageToken !== "" && !isId(after)) {
    const description = "Invalid page token. Pass the next_page_token of the previous page unchanged.";
    violations.add("page_token", "INVALID_PAGE_TOKEN", description);
  }
  return valueOf(violations.result(() => ({ size: size.value, after })));
}

/** `rows` has one row more than the page if there is another page. */
export function nextPageToken(rows: readonly { readonly id: string | bigint }[], size: number): string {
  return rows.length > size ? Buffer.from(String(rows[size - 1]!.id)).toString("base64url") : "";
}
