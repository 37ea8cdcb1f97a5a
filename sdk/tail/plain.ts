import { checkKeys } from "../checks.ts";
import type { ClientOptions } from "../rpc/transport.ts";
import { createWeirTailClient } from "../tail.ts";
import { type Tail, TAIL_KEYS, type TailOptions } from "./follow.ts";

/** The options of the main client's `tail`. Its plain events have no preview. */
export type PlainTailOptions = Omit<TailOptions, "withPreview">;

const KEYS = TAIL_KEYS.filter((key) => key !== "withPreview");

/** Creates the tail whose events the main client converts to plain objects. That client loads this file on first use. */
export function openTail(client: ClientOptions, options: PlainTailOptions): Tail {
  checkKeys(options, KEYS);
  return createWeirTailClient(client).tail(options);
}
