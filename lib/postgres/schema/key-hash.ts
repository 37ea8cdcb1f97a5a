/** The hash of an idempotency key. It stands for an event's key only if {@link keyHashSql} gives it with this source. */
export interface HashedKey {
  readonly source: string;
  readonly hash: string;
}

/** SQL: what `hashOf` in ../persist/idempotency-keys.ts returns, given SQL for the source, the tenant or null, and the key. */
export function keyHashSql(source: string, tenant: string, key: string): string {
  return `left(encode(sha256(convert_to(to_json(array[${source}, ${tenant}, ${key}])::text, 'UTF8')), 'hex'), 32)`;
}
