import { type Result } from "../reason.ts";
import { quote, reject } from "../violations.ts";

const ID = "[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?";
const ID_PATTERN = new RegExp(`^${ID}$`);
const NAME_PATTERN = new RegExp(`^subscriptions/(${ID})$`);
const CHILD_PATTERN = new RegExp(`^subscriptions/(${ID})/([a-z]+)/([1-9]\\d{0,17})$`);

/** The collections under a subscription. Their ids are numbers. */
export type Collection = "deliveries" | "recoveries";

/** A delivery or recovery, by the parts of its name. */
export interface ChildName {
  readonly subscription: string;
  readonly id: bigint;
}

/** Whether a text is 1 to 63 lower-case letters, digits and hyphens, with no hyphen at either end. */
export function isSubscriptionId(id: string): boolean {
  return ID_PATTERN.test(id);
}

export function formatSubscriptionName(id: string): string {
  return `subscriptions/${id}`;
}

/** Returns the id in `subscriptions/{id}`, or INVALID_NAME on `field`. */
export function parseSubscriptionName(name: string, field = "name"): Result<string> {
  const id = NAME_PATTERN.exec(name)?.[1];
  if (id !== undefined) return { ok: true, value: id };
  return reject(field, "INVALID_NAME", `${quote(name)} is not a subscription name. Use subscriptions/{id}.`);
}

export function formatChildName(collection: Collection, subscription: string, id: bigint | string): string {
  return `${formatSubscriptionName(subscription)}/${collection}/${id}`;
}

/** Parses `subscriptions/{id}/{collection}/{number}`, or returns INVALID_NAME on the field "name". */
export function parseChildName(collection: Collection, name: string): Result<ChildName> {
  const [, subscription, found, id] = CHILD_PATTERN.exec(name) ?? [];
  if (found === collection) return { ok: true, value: { subscription: subscription!, id: BigInt(id!) } };
  return reject(
    "name",
    "INVALID_NAME",
    `Invalid name ${quote(name)}. Use subscriptions/{id}/${collection}/{id}.`,
  );
}
