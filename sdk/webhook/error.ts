import { brand } from "../brand.ts";

/** Why a request was rejected. */
export type WebhookErrorReason =
  | "HEADERS_INVALID"
  | "TIMESTAMP_OUT_OF_WINDOW"
  | "TOO_LARGE"
  | "SIGNATURE_INVALID";

/** The request is not a recent webhook signed with one of the given secrets. The message is safe to send back. */
export class WebhookError extends Error {
  static {
    brand(this, "WebhookError");
  }

  override readonly name = "WebhookError";
  readonly reason: WebhookErrorReason;

  constructor(reason: WebhookErrorReason, message: string) {
    super(message);
    this.reason = reason;
  }
}
