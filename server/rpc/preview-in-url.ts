import { MethodOptions_IdempotencyLevel as Idempotency } from "@bufbuild/protobuf/wkt";
import { Code, type HandlerContext } from "@connectrpc/connect";

import { toConnectError } from "./errors.ts";

/** Matches a query parameter that asks for a preview. */
export const PREVIEW_IN_URL: RegExp =
  /[?&](dry[-_]?run|validate[-_]?only|plan|preview)(?:=(?:true|1|all))?(?:&|$)/i;

/**
 * Throws INVALID_ARGUMENT if a URL's query asks for a preview, as it would in other APIs, and the call would ignore that and
 * make the change. A method with the field `dry_run` is a preview unless its body says otherwise.
 */
export function rejectPreviewInUrl({ url, method }: HandlerContext): void {
  const key = PREVIEW_IN_URL.exec(url)?.[1];
  if (
    key === undefined ||
    method.idempotency === Idempotency.NO_SIDE_EFFECTS ||
    "dryRun" in method.input.field
  )
    return;
  const advice =
    "validateOnly" in method.input.field ? "Set validate_only in the body." : "It has no preview field.";
  const message = `${method.name} was not run, because it would ignore ${key} in the URL. ${advice}`;
  throw toConnectError({ code: Code.InvalidArgument, reason: "INVALID_REQUEST", message });
}
