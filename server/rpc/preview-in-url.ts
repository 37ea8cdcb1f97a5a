import { MethodOptions_IdempotencyLevel as Idempotency } from "@bufbuild/protobuf/wkt";
import { Code, type HandlerContext } from "@connectrpc/connect";

import { toConnectError } from "./errors.ts";

/** Matches a query parameter that asks for a preview. */
export const PREVIEW_IN_URL: RegExp =
  /[?&](?:(dry(?:[-_]?run)?|validate[-_]?only)(?:=(?!(?:false|0|no|none)?(?:&|$))[^&]*)?|(plan|preview)(?:=(?:true|1))?)(?:&|$)/i;

/**
 * Throws INVALID_ARGUMENT if a URL's query asks for a preview, as it would in other APIs, and the call would ignore that and
 * make the change. A method with the field `dry_run` is a preview unless its body says otherwise.
 */
export function rejectPreviewInUrl({ url, method }: HandlerContext): void {
  if (method.idempotency === Idempotency.NO_SIDE_EFFECTS || "dryRun" in method.input.field) return;
  const advice =
    "validateOnly" in method.input.field ? "Set validate_only in the body." : "It has no preview field.";
  rejectPreviewInQuery(url, method.name, advice);
}

/** Like {@link rejectPreviewInUrl}, for any request that changes something. */
export function rejectPreviewInQuery(url: string, name: string, advice: string): void {
  const [, field, word] = PREVIEW_IN_URL.exec(url) ?? [];
  const key = field ?? word;
  if (key === undefined) return;
  const message = `${name} was not run, because it would ignore ${key} in the URL. ${advice}`;
  throw toConnectError({ code: Code.InvalidArgument, reason: "INVALID_REQUEST", message });
}
