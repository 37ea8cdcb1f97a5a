import { type CloudEvent } from "../event.ts";

/** The extension attribute that says whose event it is. */
export const TENANT_EXTENSION = "tenant";

const TENANT_ID = /^[A-Za-z0-9._:-]{1,128}$/;

/** Whether a text is 1 to 128 letters, digits and `._:-`. Ids are case sensitive. */
export function isTenantId(text: string): boolean {
  return TENANT_ID.test(text);
}

/** The tenant that an event belongs to. Undefined if its extension is missing or is no tenant id. */
export function tenantOf({ extensions }: Pick<CloudEvent, "extensions">): string | undefined {
  const value = extensions.get(TENANT_EXTENSION);
  return value !== undefined && isTenantId(value) ? value : undefined;
}
