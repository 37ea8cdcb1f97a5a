import { type DropCount } from "../../../lib/frontend/deliveries/drops.ts";
import { type Subscription } from "../../../sdk/deliveries.ts";
import { type Timestamp } from "../../command/time.ts";
import { type Outcome } from "./calls.ts";
import { type Path } from "./fields.ts";

/** A subscription as it should be. */
export interface Wanted {
  /** "tenants/{tenant}", or "" for the token's own. */
  readonly parent: string;
  readonly id: string;
  /** Its settings, with the secrets. What is not set gets its default. */
  readonly subscription: Subscription;
  /** The signing secret, which is used only at creation. Default: Weir makes one. */
  readonly secret?: string;
  /** Where in the stored events it starts, which also counts only at creation. */
  readonly startTime?: Timestamp | undefined;
  /** Settings that must not be printed, apart from those that are secrets anyway. */
  readonly hidden?: readonly Path[];
  /** Settings that are empty because their values are not at hand. They keep their stored values. */
  readonly unavailable?: readonly Path[];
}

/** One call that changes a subscription. `after` is its result as Weir has validated it, with the defaults. */
export type Change = { readonly name: string } & (
  | (Outcome & { readonly action: "create"; readonly wanted: Wanted })
  | (Outcome & {
      readonly action: "update";
      /** Its subscription is ready to send, with the name and the etag. */
      readonly wanted: Wanted;
      readonly before: Subscription;
      /** The unfinished deliveries that are older than a new maximum age. */
      readonly expired: DropCount;
    })
  | { readonly action: "delete"; readonly before: Subscription }
);
