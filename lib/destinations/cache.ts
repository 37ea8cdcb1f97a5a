import { hash } from "node:crypto";

/**
 * Returns what was created for these settings of this owner, or creates it. So access tokens and TLS connections outlast
 * the caller. The settings must tell the kinds of value apart.
 */
export type Cache = <T>(tenant: string | undefined, settings: unknown, create: () => T) => T;

/** As many as the operator can have subscriptions. */
const MAX_KEPT = 5_000;
/** Every edit can add one, with a TLS context of a megabyte or more, so a tenant's older ones make way for its newer. */
export const MAX_KEPT_PER_TENANT = 25;

export function createCache(): Cache {
  /** The least recently used first. */
  const kept = new Map<string, { readonly value: unknown; readonly tenant: string | undefined }>();
  return <T>(tenant: string | undefined, settings: unknown, create: () => T): T => {
    const key = hash("sha256", JSON.stringify([tenant, settings]));
    const value = (kept.get(key)?.value as T | undefined) ?? create();
    const isNew = !kept.delete(key);
    kept.set(key, { value, tenant });
    if (isNew && tenant !== undefined) {
      const own = [...kept].filter(([, each]) => each.tenant === tenant);
      if (own.length > MAX_KEPT_PER_TENANT) kept.delete(own[0]![0]);
    }
    if (kept.size > MAX_KEPT) kept.delete(kept.keys().next().value!);
    return value;
  };
}
